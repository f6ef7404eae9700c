/** Each node stores its own spans of a trace. This file collects those of other nodes. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import type { Node } from "#model/cluster/node.ts";
import type { PeerConnections } from "./peer-connections.ts";

export interface CollectTraceOptions {
  readonly traceId: string;
  /** Other live nodes. */
  readonly nodes: readonly Pick<Node, "id" | "apiAddress">[];
  readonly signal: AbortSignal;
}

export interface CollectedTrace {
  readonly spans: readonly Span[];
  readonly droppedSpans: number;
  /** IDs of nodes that did not respond. Their spans may be missing. */
  readonly silentNodeIds: readonly string[];
}

const TIMEOUT_MS = 2_000;
const CONCURRENT_CALLS = 16;

export async function collectTrace(
  peers: PeerConnections,
  { traceId, nodes, signal }: CollectTraceOptions,
): Promise<CollectedTrace> {
  const spans: Span[] = [];
  const silentNodeIds: string[] = [];
  let droppedSpans = 0;
  await forEachConcurrently(nodes, CONCURRENT_CALLS, async ({ id, apiAddress }) => {
    try {
      if (apiAddress === undefined) throw new Error("the node has no address");
      const client = peers.client(MachineService, apiAddress);
      const part = await client.readTrace({ traceId }, { signal, timeoutMs: TIMEOUT_MS });
      spans.push(...part.spans);
      droppedSpans += part.droppedSpans;
    } catch {
      silentNodeIds.push(id);
    }
  });
  return { spans, droppedSpans, silentNodeIds };
}
