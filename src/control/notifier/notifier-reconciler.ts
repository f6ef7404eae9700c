/**
 * The leader stores the notices of each notifier, and runs a courier that sends them.
 *
 *   problems ──► plan-notices.ts ──► notifications/<ID> ──► courier.ts ──► receiver
 *
 * A notice is stored before it is sent, so the next leader continues with it. A courier records each attempt before it
 * makes the next one. So a ping also proves that the cluster has a leader, and a store that accepts writes.
 */
import type { NotificationsRecord } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierKind, type StoredNotifier } from "#kinds/declared/notifier.ts";
import { formatOf } from "#model/notifier.ts";
import { PROBLEMS } from "#store/cache/store-view.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { NotificationRepository } from "#store/repositories/notification-repository.ts";
import { nothingDone, outcomeOf, type PassOutcome, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { listProblems } from "../problems/list-problems.ts";
import { type Channel, type ChannelOptions, openChannel } from "./channel.ts";
import { planNotices } from "./plan-notices.ts";

export interface NotifierReconcilerOptions extends ChannelOptions {
  readonly repository: NotificationRepository;
  readonly newId: () => string;
}

/** The end of a silence changes no record. */
const LONGEST_REST_MS = 15_000;

export function createNotifierReconciler(options: NotifierReconcilerOptions): Reconciler {
  const { repository, clock, newId } = options;
  const channels = new Map<string, Channel>();
  let nextLookMs = 0;

  async function open(term: LeaderTerm, notifierId: string): Promise<Channel> {
    const record = await repository.read(term, notifierId);
    const write = (next: NotificationsRecord) => repository.write(term, notifierId, next);
    const channel = openChannel(options, { notifierId, record, write }, term.signal);
    channels.set(notifierId, channel);
    return channel;
  }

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
      if (formatOf(spec) === "ping") return record;
      const planned = planNotices(record, { notifier, problems, nowMs: clock.now(), newId });
      nextLookMs = Math.min(nextLookMs, clock.monotonicMs() + planned.lookAgainMs);
      noticeCount += planned.record.waiting.length - record.waiting.length;
      return planned.record;
    }

    for (const notifier of notifiers) {
      const { id } = notifier.metadata;
      // One record that cannot be read must not silence the other notifiers.
      try {
        const channel = channels.get(id) ?? (await open(pass.term, id));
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
