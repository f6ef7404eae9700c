/**
 * The leader stores the notices of each notifier, and runs a courier that sends them.
 *
 *   problems ──► plan-notices.ts ──► notifications/<ID> ──► courier.ts ──► receiver
 *
 * A notice is stored before it is sent, so the next leader continues with it. A courier records each attempt before it
 * makes the next one. So a ping also proves that the cluster has a leader, and a store that accepts writes.
 */
import { create, equals } from "@bufbuild/protobuf";
import { messageWithHint } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { Repetition } from "#base/tasks.ts";
import type { Clock } from "#base/clock.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { NotifierStatusSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Notice, NotificationsRecord } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierKind, type StoredNotifier } from "#kinds/declared/notifier.ts";
import { formatOf } from "#model/notifier.ts";
import type { SendOutcome } from "#notifier/messenger.ts";
import { PROBLEMS } from "#store/cache/store-view.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { NotificationRepository } from "#store/repositories/notification-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { nothingDone, outcomeOf, type PassOutcome, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { listProblems } from "../problems/list-problems.ts";
import type { Courier } from "./courier.ts";
import { planNotices } from "./plan-notices.ts";

export interface NotifierReconcilerOptions {
  readonly repository: NotificationRepository;
  readonly courier: Courier;
  readonly clock: Clock;
  readonly newId: () => string;
  readonly telemetry: Pick<Telemetry, "tasks">;
}

/** The record of one notifier and its courier, during one term. */
interface Channel extends Pick<Repetition, "stop"> {
  /** Stores the result, unless it is the same object, and wakes the courier. */
  change(plan: (record: NotificationsRecord) => NotificationsRecord): Promise<void>;
}

/** The end of a silence changes no record. */
const LONGEST_REST_MS = 15_000;

export function createNotifierReconciler(options: NotifierReconcilerOptions): Reconciler {
  const { repository, clock, newId } = options;
  const channels = new Map<string, Channel>();
  let nextLookMs = 0;

  async function removeDeleted({ term, view }: ReconcilePass): Promise<bigint | undefined> {
    let revision: bigint | undefined;
    for (const id of new Set([...channels.keys(), ...view().notifierStatuses.keys()])) {
      if (view().objectById(notifierKind, id) !== undefined) continue;
      await channels.get(id)?.stop();
      channels.delete(id);
      revision = await repository.delete(term, id);
    }
    return revision;
  }

  async function reconcile(pass: ReconcilePass): Promise<PassOutcome> {
    if (pass.objectIds?.size === 0) return nothingDone;
    nextLookMs = clock.monotonicMs() + LONGEST_REST_MS;
    const revision = await removeDeleted(pass);
    const notifiers = pass.view().objects(notifierKind).toArray();
    if (notifiers.length === 0) return outcomeOf(revision, {});
    const all = listProblems(pass.view(), clock.now(), { sees: () => true, withEnded: true, withConsequences: true });
    const ofProjects = Map.groupBy(all, ({ project }) => project);
    let noticeCount = 0;

    function plan(notifier: StoredNotifier, record: NotificationsRecord): NotificationsRecord {
      const { spec, metadata } = notifier;
      const problems = spec.cluster ? all : (ofProjects.get(metadata.project) ?? []);
      const kept = withoutForeign(record, notifier);
      if (formatOf(spec) === "ping") return kept;
      const planned = planNotices(kept, { notifier, problems, nowMs: clock.now(), newId });
      nextLookMs = Math.min(nextLookMs, clock.monotonicMs() + planned.lookAgainMs);
      noticeCount += planned.record.waiting.length - kept.waiting.length;
      return planned.record;
    }

    for (const notifier of notifiers) {
      const { id } = notifier.metadata;
      // One record that cannot be read must not silence the other notifiers.
      try {
        const channel = channels.get(id) ?? (await openChannel(options, pass, notifier));
        channels.set(id, channel);
        await channel.change((record) => plan(notifier, record));
      } catch (error) {
        if (pass.deferError === undefined) throw error;
        pass.deferError(error);
      }
      await pass.turns.end();
    }
    return outcomeOf(revision, { notices: noticeCount });
  }

  return {
    name: "notifiers",
    kinds: [notifierKind.name, PROBLEMS],
    reconcile,
    lookAgainAfterMs: () => Math.max(0, nextLookMs - clock.monotonicMs()),
    // The couriers end with the signal of the term.
    termEnded: () => channels.clear(),
  };
}

async function openChannel(
  { repository, courier, clock, telemetry: { tasks } }: NotifierReconcilerOptions,
  { term, view }: { readonly term: LeaderTerm; readonly view: ReconcilePass["view"] },
  { metadata }: StoredNotifier,
): Promise<Channel> {
  const notifierId = metadata.id;
  const wake = createWakeSignal(clock);
  const inOrder = createQueue();
  let record = await repository.read(term, notifierId);

  const change: Channel["change"] = (plan) =>
    inOrder(async () => {
      const next = plan(record);
      if (next !== record) await repository.write(term, notifierId, next);
      record = next;
      wake.wake();
    });

  /** The settings may be newer than the last pass. */
  function waiting(): readonly Notice[] {
    const notifier = view().objectById(notifierKind, notifierId);
    return notifier === undefined ? [] : withoutForeign(record, notifier).waiting;
  }

  // No warning: other parts report problems of the store, and the status of the notifier those of its receiver.
  const task = { name: "notifier", subject: metadata.name, clock, signal: term.signal } as const;
  const delivery = tasks.repeat(task, async (signal) => {
    const recordAttempt = (notices: readonly Notice[], outcome: SendOutcome): Promise<void> =>
      tasks.retry({ ...task, signal }, () => change((latest) => afterAttempt(latest, notices, outcome, clock.now())));
    await courier.deliver({ notifierId, wake, waiting, record: recordAttempt }, signal);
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
