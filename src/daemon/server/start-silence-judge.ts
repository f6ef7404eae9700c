/** Connects the judge of silent nodes to this server's probes, and to the witnesses on other nodes. */
import { judgeSilentNodes } from "#control/cluster/silence-judge.ts";
import type { LastProbeOptions } from "#control/scheduler/last-probe.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { probeTiming } from "#model/cluster/judge-silence.ts";
import type { Node } from "#model/cluster/node.ts";
import { hasGuardianOnLoopback } from "#peer/guardian-probe.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { startFollower } from "./start-follower.ts";

export interface SilenceJudgeParts {
  readonly link: Pick<ServerLink, "peers" | "examine" | "unconfirmedMs">;
  readonly cache: WatchCache;
  /** It must not turn to the member of another server, which may be the dead one. */
  readonly store: KeyValueStore;
}

/** It includes a new connection over a slow network. */
const WITNESS_TIMEOUT_MS = probeTiming.confirmationMs + 1_500;

function probeOf({ id, apiAddress = "", alive }: Node) {
  return { nodeId: id, address: apiAddress, isDaemonSilent: !alive };
}

export function createLastProbe(link: Pick<ServerLink, "examine">): LastProbeOptions["probeOnceMore"] {
  // Its one packet goes to the API's port, which no firewall drops.
  const once = { isDaemonSilent: false, durationMs: probeTiming.lastProbeMs };
  return async (node) => (await link.examine({ ...probeOf(node), ...once })).kernelAnswers;
}

export function startSilenceJudge(
  environment: StartEnvironment,
  { link, cache, store }: SilenceJudgeParts,
  duties: Lifecycle,
): void {
  const options = {
    ...environment,
    cache,
    unconfirmedMs: link.unconfirmedMs,
    nodes: createNodeRepository(store),
    examine: (node: Node, durationMs: number) => link.examine({ ...probeOf(node), durationMs }),
    hasGuardian: ({ apiAddress = "" }: Node) => hasGuardianOnLoopback(environment.clock, apiAddress),
    askWitness: async ({ apiAddress = "" }: Node, about: Node) =>
      link.peers.client(MachineService, apiAddress).examineNode(probeOf(about), { timeoutMs: WITNESS_TIMEOUT_MS }),
  };
  startFollower(environment, duties, "silent nodes", (until) => judgeSilentNodes(options, until));
}
