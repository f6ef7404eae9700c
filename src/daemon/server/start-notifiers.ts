/** A server's part of the notifiers: it tests them, watches the quorum, and sends all other messages while it leads. */
import type { ConsensusReader } from "#api/ports.ts";
import { createCourier } from "#control/notifier/courier.ts";
import { createNotifierReconciler } from "#control/notifier/notifier-reconciler.ts";
import { createNotifierRequests } from "#control/notifier/notifier-requests.ts";
import { type QuorumMemo, watchQuorum } from "#control/notifier/quorum-watch.ts";
import { alarmProblem, QUORUM_GRACE_MS, quorumProblem } from "#control/problems/quorum-problem.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { Node } from "#model/cluster/node.ts";
import type { Messenger } from "#notifier/messenger.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createNotificationRepository } from "#store/repositories/notification-repository.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { startFollower } from "./start-follower.ts";

export interface NotifierParts {
  readonly store: KeyValueStore;
  readonly cache: WatchCache;
  readonly members: ConsensusReader;
  readonly peers: PeerConnections;
  readonly messenger: Messenger;
  readonly quorumMemo: QuorumMemo;
}

const ASK_TIMEOUT_MS = 2_000;

export function startNotifiers(
  environment: StartEnvironment,
  { store, cache, members, peers, messenger, quorumMemo }: NotifierParts,
  duties: Lifecycle,
) {
  const sending = { ...environment, messenger, view: () => cache.snapshot() };
  const shared = { ...sending, courier: createCourier(sending) };
  const watch = {
    ...shared,
    memo: quorumMemo,
    findLoss: () => quorumProblem(cache.snapshot(), environment.nodeId, cache.outdatedSinceMs(QUORUM_GRACE_MS)),
    async findAlarm(signal: AbortSignal) {
      const alarmed = (await members.members(signal)).filter(({ alarms }) => alarms.length > 0);
      return alarmProblem(alarmed.map(({ name, alarms }) => `${name}: ${alarms.join(", ")}`));
    },
    askServer: async ({ apiAddress = "" }: Node) =>
      peers.client(MembershipService, apiAddress).checkQuorum({}, { timeoutMs: ASK_TIMEOUT_MS }),
  };
  startFollower(environment, duties, "the quorum", (until) => watchQuorum(watch, until));
  return {
    ...createNotifierRequests(shared),
    reconciler: createNotifierReconciler({ ...shared, repository: createNotificationRepository(store) }),
  };
}
