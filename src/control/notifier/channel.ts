/** A channel has the record of one notifier, and runs the courier that sends its notices. */
import { create, equals } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { messageWithHint } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { NotifierStatusSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Notice, NotificationsRecord } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierKind, type StoredNotifier } from "#kinds/declared/notifier.ts";
import { formatOf } from "#model/notifier.ts";
import type { SendOutcome } from "#notifier/messenger.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { Courier } from "./courier.ts";

export interface ChannelOptions {
  readonly courier: Courier;
  readonly view: () => StoreView;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

export interface KeptRecord {
  readonly notifierId: string;
  readonly record: NotificationsRecord;
  readonly write: (record: NotificationsRecord) => Promise<unknown>;
}

export interface Channel {
  /** Writes the result, unless it is the same object. The courier sees only what was written. @throws errors of `write` */
  change(plan: (record: NotificationsRecord) => NotificationsRecord): Promise<void>;
  stop(): Promise<void>;
}

/** @param until ends the courier */
export function openChannel(
  { courier, view, clock, tasks }: ChannelOptions,
  { notifierId, write, ...kept }: KeptRecord,
  until: AbortSignal,
): Channel {
  const wake = createWakeSignal(clock);
  const inOrder = createQueue();
  let { record } = kept;

  /** The settings may be newer than the record. */
  function current(): NotificationsRecord {
    const notifier = view().objectById(notifierKind, notifierId);
    return notifier === undefined ? record : withoutForeign(record, notifier);
  }

  const change: Channel["change"] = (plan) =>
    inOrder(async () => {
      const next = plan(current());
      if (next !== record) await write(next);
      record = next;
      wake.wake();
    });

  // No warning: other parts report problems of the store, and the status of the notifier those of its receiver.
  const task = { name: "notifier", clock, signal: until } as const;
  const delivery = tasks.repeat(task, async (signal) => {
    const recordAttempt = (notices: readonly Notice[], outcome: SendOutcome): Promise<void> =>
      tasks.retry({ ...task, signal }, () => change((latest) => afterAttempt(latest, notices, outcome, clock.now())));
    await courier.deliver({ notifierId, wake, waiting: () => current().waiting, record: recordAttempt }, signal);
    return "done";
  });
  delivery.start();
  return { change, stop: () => delivery.stop() };
}

/** A notifier that has lost `--cluster` says no more about other projects, and one that has become a ping nothing. */
function withoutForeign(record: NotificationsRecord, { spec, metadata }: StoredNotifier): NotificationsRecord {
  const isPing = formatOf(spec) === "ping";
  const isOwn = ({ problem }: Notice): boolean => !isPing && (spec.cluster || problem?.project === metadata.project);
  if (record.opened.every(isOwn) && record.waiting.every(isOwn)) return record;
  return { ...record, opened: record.opened.filter(isOwn), waiting: record.waiting.filter(isOwn) };
}

function afterAttempt(
  record: NotificationsRecord,
  notices: readonly Notice[],
  { kind, error }: SendOutcome,
  nowMs: number,
): NotificationsRecord {
  const before = record.status ?? create(NotifierStatusSchema);
  const problem = error === undefined ? "" : messageWithHint(error);
  if (kind !== "sent") {
    const status = { ...before, problem, failingTime: before.failingTime ?? timeToMessage(nowMs) };
    return equals(NotifierStatusSchema, before, status) ? record : { ...record, status };
  }
  const waiting = record.waiting.filter(({ id }) => !notices.some((sent) => sent.id === id));
  return { ...record, waiting, status: create(NotifierStatusSchema, { problem, lastSentTime: timeToMessage(nowMs) }) };
}
