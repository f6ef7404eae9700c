/** Collects what `judgeSwitchOff` needs to know about a node, for NodeService and ExplainService. */
import { create } from "@bufbuild/protobuf";
import { type SwitchOff, SwitchOffSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { judgeSwitchOff } from "#control/moves/judge-switch-off.ts";
import { explainDrain, type RemainingVm } from "#control/moves/plan-drain.ts";
import type { Node } from "#model/cluster/node.ts";
import { findNode } from "#store/cache/find.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ConsensusReader } from "../ports.ts";

export interface DrainSource {
  readonly cache: Pick<WatchCache, "snapshot" | "outdatedSinceMs">;
  readonly consensus: ConsensusReader;
  readonly nodeId: string;
  readonly maximumVmsPerNode: number;
  /** Whether the node with this API address answers now. */
  readonly ping: (address: string, signal: AbortSignal) => Promise<boolean>;
}

export interface Drain {
  readonly node: Node;
  readonly remaining: readonly RemainingVm[];
  readonly switchOff: SwitchOff;
}

/** @throws BlixardError NODE_NOT_FOUND */
export async function readDrain(source: DrainSource, reference: string, signal: AbortSignal): Promise<Drain> {
  const { cache, consensus } = source;
  const { id, alive, apiAddress } = findNode(cache.snapshot(), reference);
  const [listed, answers] = await Promise.all([
    consensus.kind === "external" ? [] : consensus.members(signal).catch(() => undefined),
    id === source.nodeId || apiAddress === undefined || (alive && source.ping(apiAddress, signal)),
  ]);
  const view = cache.snapshot();
  const node = findNode(view, id);
  const remaining = explainDrain(view, id, source.maximumVmsPerNode);
  const members = cache.outdatedSinceMs === undefined ? listed : undefined;
  const { safe, obstacles, warnings } = judgeSwitchOff(view, node, { remaining, answers, members });
  const switchOff = create(SwitchOffSchema, { safe, obstacles: [...obstacles], warnings: [...warnings] });
  return { node, remaining, switchOff };
}
