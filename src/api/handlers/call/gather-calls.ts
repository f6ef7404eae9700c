/** Adds up the counts of calls of all nodes. Each call is counted on only one, which may since have lost its VM. */
import { NodeUsageService } from "#gen/api/blixard/node/v1/usage_pb.ts";
import { addCalls, type CallLink, type CallSum, noCalls } from "#model/calls/call-counts.ts";
import { type CallQuery, type FoundCalls, keyOfLink } from "#model/calls/call-query.ts";
import { callQueryMapping, foundCallsMapping } from "#wire/call-message.ts";
import type { ServerPorts } from "../../ports.ts";
import { askNodes } from "../ask-nodes.ts";

export interface GatheredCalls extends Omit<FoundCalls, "hasLosses"> {
  readonly silentNodeIds: readonly string[];
  readonly lossyNodeIds: readonly string[];
}

/** A longer period can reach further steps that are divided no more, but that is rare twice in a row. */
const MAXIMUM_ROUNDS = 3;

/** If one node has the edge of the period only in a longer step, all are asked again, so that their counts fit together. */
export async function gatherCalls(ports: ServerPorts, asked: CallQuery, signal: AbortSignal): Promise<GatheredCalls> {
  const view = ports.cache.snapshot();
  const all = new Set([ports.nodeId, ...view.registrations.keys().filter((id) => view.node(id)?.removed !== true)]);
  const silent = new Set<string>();
  for (let round = 1, query = asked; ; round++) {
    const sum = createSum();
    const unanswered = await askNodes(ports, [...all.difference(silent)], signal, async (nodeId, options) => {
      if (nodeId === ports.nodeId) return sum.add(nodeId, await ports.calls.read(query));
      const answer = await ports
        .nodeClient(NodeUsageService, nodeId)
        .readCalls(callQueryMapping.toWire(query), options);
      sum.add(nodeId, foundCallsMapping.fromWire(answer));
    });
    for (const nodeId of unanswered) silent.add(nodeId);
    const found = sum.result(query);
    if (sum.isUniform() || round === MAXIMUM_ROUNDS) return { ...found, silentNodeIds: [...silent].toSorted() };
    query = { ...query, startMs: found.startMs, endMs: found.endMs, stepMs: found.stepMs };
  }
}

function createSum() {
  const rows = new Map<string, CallSum & { readonly link: CallLink; readonly operation: string }>();
  const links = new Map<string, CallSum & { readonly link: CallLink }>();
  const points = new Map<number, { readonly timeMs: number; readonly requests: CallSum; readonly others: CallSum }>();
  const frames = new Map<string, Pick<FoundCalls, "startMs" | "endMs" | "stepMs">>();
  const lossyNodeIds: string[] = [];
  let isPartial = false;
  return {
    add(nodeId: string, found: FoundCalls): void {
      const { startMs, endMs, stepMs } = found;
      frames.set([startMs, endMs, stepMs].join(), { startMs, endMs, stepMs });
      for (const { link, operation, ...counts } of found.rows) {
        const empty = () => ({ ...noCalls(), link, operation });
        addCalls(rows.getOrInsertComputed(keyOfLink(link) + operation, empty), counts);
      }
      for (const { link, ...counts } of found.links) {
        const empty = () => ({ ...noCalls(), link });
        addCalls(links.getOrInsertComputed(keyOfLink(link), empty), counts);
      }
      for (const { timeMs, requests, others } of found.points) {
        const point = points.getOrInsertComputed(timeMs, () => ({ timeMs, requests: noCalls(), others: noCalls() }));
        addCalls(point.requests, requests);
        addCalls(point.others, others);
      }
      if (found.hasLosses) lossyNodeIds.push(nodeId);
      isPartial ||= found.isPartial;
    },
    isUniform: (): boolean => frames.size <= 1,
    result(query: CallQuery): Omit<GatheredCalls, "silentNodeIds"> {
      const all = frames.size === 0 ? [query] : [...frames.values()];
      return {
        startMs: Math.min(...all.map(({ startMs }) => startMs)),
        endMs: Math.max(...all.map(({ endMs }) => endMs)),
        stepMs: Math.max(...all.map(({ stepMs }) => stepMs)),
        rows: [...rows.values()],
        links: [...links.values()],
        points: [...points.values()],
        lossyNodeIds: lossyNodeIds.toSorted(),
        isPartial,
      };
    },
  };
}
