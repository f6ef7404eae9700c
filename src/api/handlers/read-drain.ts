/** Collects what `judgeSwitchOff` needs to know about a node, for NodeService and ExplainService. */
import { create } from "@bufbuild/protobuf";
import { type SwitchOff, SwitchOffSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { judgeSwitchOff, stayingServers } from "#control/moves/judge-switch-off.ts";
import { explainDrain, type RemainingVm } from "#control/moves/plan-drain.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { Node } from "#model/cluster/node.ts";
import { hasRole, maySee, type Principal } from "#model/access/principal.ts";
import { findNode } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ConsensusReader } from "../ports.ts";

export interface DrainSource {
  readonly cache: Pick<WatchCache, "snapshot" | "outdatedSinceMs">;
  readonly consensus: ConsensusReader;
  readonly nodeId: string;
  readonly maximumVmsPerNode: number;
  readonly images: Pick<ImageStore, "keptManifests">;
  /** Digests of the images on the node with this API address. @throws if it does not answer */
  readonly imagesAt: (address: string, signal: AbortSignal) => Promise<readonly string[]>;
}

export interface Drain {
  readonly node: Node;
  readonly remaining: readonly RemainingVm[];
  readonly switchOff: SwitchOff;
}

/** With an external store, every node can be a server. */
const MAXIMUM_ASKED_SERVERS = 5;

/** @throws BlixardError NODE_NOT_FOUND */
export async function readDrain(source: DrainSource, reference: string, signal: AbortSignal): Promise<Drain> {
  const { cache, consensus } = source;
  const drained = findNode(cache.snapshot(), reference);
  const { id } = drained;
  const servers = stayingServers(cache.snapshot(), id).slice(0, MAXIMUM_ASKED_SERVERS);
  const [listed, own, ...others] = await Promise.all([
    consensus.kind === "external" ? [] : consensus.members(signal).catch(() => undefined),
    ...[drained, ...servers].map((asked) => readImages(source, asked, signal)),
  ]);
  const images = { here: own?.digests, onServers: others.map(({ digests }) => digests) };
  const view = cache.snapshot();
  const node = findNode(view, id);
  const remaining = explainDrain(view, id, source.maximumVmsPerNode);
  const members = cache.outdatedSinceMs === undefined ? listed : undefined;
  const { safe, obstacles, warnings } = judgeSwitchOff(view, node, {
    remaining,
    answers: own?.answers === true,
    members,
    images,
  });
  const switchOff = create(SwitchOffSchema, { safe, obstacles: [...obstacles], warnings: [...warnings] });
  return { node, remaining, switchOff };
}

/**
 * Hides other projects from callers who have the right to manage nodes, but no role in the whole cluster. The texts of
 * obstacles and warnings name VMs and images of any project, so such callers only get the kinds of obstacles.
 */
export function hideOtherProjects(drain: Drain, principal: Principal, view: StoreView): Drain {
  if (hasRole(principal, "viewer")) return drain;
  const { safe, obstacles } = drain.switchOff;
  const hint = "A user with a role in the whole cluster sees the details.";
  const kinds = new Map(obstacles.map(({ reason, temporary }) => [`${reason} ${temporary}`, { reason, temporary }]));
  const shown = kinds.values().map((kind) => ({ ...kind, message: kind.reason.replaceAll("_", " "), hint }));
  return {
    node: drain.node,
    remaining: drain.remaining.filter(({ id }) => maySee(principal, view.vm(id)?.intent.project ?? "")),
    switchOff: create(SwitchOffSchema, { safe, obstacles: shown.toArray() }),
  };
}

async function readImages(source: DrainSource, { id, alive, apiAddress }: Node, signal: AbortSignal) {
  if (id === source.nodeId) {
    return { answers: true, digests: (await source.images.keptManifests()).map(({ digest }) => digest) };
  }
  if (apiAddress === undefined) return { answers: true, digests: undefined };
  const silent = { answers: false, digests: [] };
  if (!alive) return silent;
  return source.imagesAt(apiAddress, signal).then(
    (digests) => ({ answers: true, digests }),
    () => silent,
  );
}
