/**
 * Reports a lost quorum, and a store that takes no writes. No leader can store a notice then, so every server watches, and
 * finds the notifiers in its cache.
 *
 * A server cannot tell whether the others are dead, or whether only it is cut off. So it asks them. It stays silent if
 * one of them has a quorum, because the leader then reports this server, or if one with a lower ID will report the loss.
 * The server that has reported the loss also reports its end. A file lets it do so after a restart.
 */
import { create } from "@bufbuild/protobuf";
import { createQueue } from "#base/slots.ts";
import { atMost, pause } from "#base/waiting.ts";
import type { Problem } from "#gen/api/blixard/v1/problem_pb.ts";
import {
  type NotificationsRecord,
  NotificationsRecordSchema,
  type QuorumNotices,
  QuorumNoticesSchema,
} from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierKind, type StoredNotifier } from "#kinds/declared/notifier.ts";
import type { Node } from "#model/cluster/node.ts";
import { formatOf } from "#model/notifier.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { isOpen, listSilences, OF_CLUSTER, subjectText } from "../problems/list-problems.ts";
import { type Channel, type ChannelOptions, openChannel } from "./channel.ts";
import { planNotices } from "./plan-notices.ts";

export interface QuorumMemo {
  read(): Promise<QuorumNotices | undefined>;
  /** @param notices undefined: nothing is left to report */
  write(notices: QuorumNotices | undefined): Promise<void>;
}

export interface QuorumWatchOptions extends ChannelOptions {
  readonly nodeId: string;
  readonly memo: QuorumMemo;
  readonly newId: () => string;
  /** Returns the problem while this server does not reach a store with a quorum. */
  readonly findLoss: () => Problem | undefined;
  /** Returns the problem while the store has an alarm. @throws if it does not answer */
  readonly findAlarm: (signal: AbortSignal) => Promise<Problem | undefined>;
  /** @throws if the server does not answer soon */
  readonly askServer: (server: Node) => Promise<{ readonly nodeId: string; readonly hasQuorum: boolean }>;
}

const LOOK_INTERVAL_MS = 1_000;
const ALARM_INTERVAL_MS = 10_000;
/** The disk may be why the store has stopped, so a message does not wait long for it. */
const MEMO_TIMEOUT_MS = 1_000;
/** These are enough to recognize flapping. */
const KEPT_OCCURRENCES = 5;

/** Resolves when `signal` is aborted. */
export async function watchQuorum(options: QuorumWatchOptions, signal: AbortSignal): Promise<void> {
  const { memo, view, clock, tasks, newId } = options;
  const records = new Map(Object.entries((await memo.read())?.notifiers ?? {}));
  const channels = new Map<string, Channel>();
  const inOrder = createQueue();
  /** The newest comes first. */
  let occurrences: readonly Problem[] = [];
  let alarm: { readonly problem: Problem | undefined; readonly untilMs: number } = { problem: undefined, untilMs: 0 };

  async function remember(notifierId: string, record: NotificationsRecord | undefined): Promise<void> {
    if (record === undefined || record.opened.length + record.waiting.length === 0) records.delete(notifierId);
    else records.set(notifierId, record);
    const latest = () =>
      records.size === 0 ? undefined : create(QuorumNoticesSchema, { notifiers: Object.fromEntries(records) });
    const task = { name: "quorum_watch", warning: "what was reported about the quorum cannot be saved" } as const;
    await atMost(clock, MEMO_TIMEOUT_MS, tasks.run(task, () => inOrder(() => memo.write(latest()))).ended);
  }

  async function findAlarm(): Promise<Problem | undefined> {
    if (clock.monotonicMs() < alarm.untilMs) return alarm.problem;
    const problem = await options.findAlarm(signal).catch(() => alarm.problem);
    alarm = { problem, untilMs: clock.monotonicMs() + ALARM_INTERVAL_MS };
    return problem;
  }

  async function observe(): Promise<readonly Problem[]> {
    const [last, ...earlier] = occurrences;
    const loss = options.findLoss();
    const problem = loss ?? (await findAlarm());
    const now = timeToMessage(clock.now());
    if (last !== undefined && isOpen(last))
      return [
        problem?.id === last.id ? { ...problem, startTime: last.startTime } : { ...last, endTime: now },
        ...earlier,
      ];
    if (problem === undefined || !(await mustReport(options, loss === undefined))) return occurrences;
    return [{ ...problem, startTime: problem.startTime ?? now }, ...occurrences].slice(0, KEPT_OCCURRENCES);
  }

  async function look(): Promise<void> {
    if (!view().objects(notifierKind).some(getsReports) && records.size + channels.size === 0) {
      occurrences = [];
      return;
    }
    occurrences = await observe();
    if (occurrences.length + records.size === 0) return;
    const notifiers = view().objects(notifierKind).filter(getsReports).toArray();
    for (const id of new Set([...channels.keys(), ...records.keys()])) {
      if (notifiers.some(({ metadata }) => metadata.id === id)) continue;
      await channels.get(id)?.stop();
      channels.delete(id);
      await remember(id, undefined);
    }
    const silences = listSilences(view(), clock.now(), (project) => project === OF_CLUSTER);
    const problems = occurrences.map((problem) => ({
      ...problem,
      silence: silences.find(({ target }) => target === problem.id || target === subjectText(problem)),
    }));
    for (const notifier of notifiers) {
      const channel = channels.getOrInsertComputed(notifier.metadata.id, (notifierId) => {
        const record = records.get(notifierId) ?? create(NotificationsRecordSchema);
        return openChannel(options, { notifierId, record, write: (next) => remember(notifierId, next) }, signal);
      });
      await channel.change((record) => planNotices(record, { notifier, problems, nowMs: clock.now(), newId }).record);
    }
  }

  try {
    while (await pause(clock, LOOK_INTERVAL_MS, signal)) await look();
  } finally {
    await Promise.all(channels.values().map((channel) => channel.stop()));
  }
}

function getsReports({ spec }: StoredNotifier): boolean {
  return spec.cluster && formatOf(spec) !== "ping";
}

async function mustReport({ nodeId, view, askServer }: QuorumWatchOptions, hasQuorum: boolean): Promise<boolean> {
  if (view().node(nodeId)?.removed === true) return false;
  const others = view()
    .nodes()
    .filter(({ id, server, removed }) => server && !removed && id !== nodeId);
  const answers = await Promise.all(others.map((server) => askServer(server).catch(() => undefined)));
  return !answers.some((other) => other && (other.hasQuorum === hasQuorum ? other.nodeId < nodeId : other.hasQuorum));
}
