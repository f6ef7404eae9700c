/** Each node stores its own spans of a trace. This file asks the other nodes for theirs. */
import type { CallOptions, Client } from "@connectrpc/connect";
import { MachineService, type ReadTraceResponse } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import type { Node } from "#model/cluster/node.ts";
import type { TraceQuery, TraceSummary } from "#model/telemetry/trace-search.ts";
import { projectsToMessage, traceSummaryMapping } from "#wire/span-message.ts";
import type { PeerConnections } from "./peer-connections.ts";

export interface OtherTraces {
  /** @param guests projects whose guests count */
  read(traceId: string, guests: TraceQuery["projects"], signal: AbortSignal): Promise<Answers<ReadTraceResponse>>;
  search(query: TraceQuery, signal: AbortSignal): Promise<Answers<readonly TraceSummary[]>>;
}

interface Answers<T> {
  readonly parts: readonly T[];
  /** IDs of nodes that did not respond. Their spans may be missing. */
  readonly silentNodeIds: readonly string[];
}

const TIMEOUT_MS = 2_000;
const CONCURRENT_CALLS = 16;

/** @param nodes other live nodes */
export function createOtherTraces(
  peers: PeerConnections,
  nodes: () => readonly Pick<Node, "id" | "apiAddress">[],
): OtherTraces {
  async function askAll<T>(
    signal: AbortSignal,
    ask: (client: Client<typeof MachineService>, options: CallOptions) => Promise<T>,
  ): Promise<Answers<T>> {
    const parts: T[] = [];
    const silentNodeIds: string[] = [];
    await forEachConcurrently(nodes(), CONCURRENT_CALLS, async ({ id, apiAddress }) => {
      try {
        if (apiAddress === undefined) throw new Error("the node has no address");
        parts.push(await ask(peers.client(MachineService, apiAddress), { signal, timeoutMs: TIMEOUT_MS }));
      } catch {
        silentNodeIds.push(id);
      }
    });
    return { parts, silentNodeIds };
  }

  return {
    read: (traceId, guests, signal) =>
      askAll(signal, (client, options) => client.readTrace({ traceId, guests: projectsToMessage(guests) }, options)),
    search: (query, signal) =>
      askAll(signal, async (client, options) => {
        const { traces } = await client.findTraces({ ...query, projects: projectsToMessage(query.projects) }, options);
        return traces.map(traceSummaryMapping.fromWire);
      }),
  };
}
