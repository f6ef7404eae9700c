/** Joins the reasons why nodes do not suit a VM, so that people read each reason once. Pure. */
import type { PlacementRefusal } from "./vm-placement.ts";

type Refusal = Pick<PlacementRefusal, "nodeId" | "message"> & { readonly reason?: string };

export interface RefusalGroup {
  /** Empty if the reason is not about single nodes. */
  readonly nodeIds: readonly string[];
  readonly reason: string;
  /** The text leaves out the nodes: `is cordoned`. */
  readonly text: string;
}

const MAXIMUM_NAMED_NODES = 3;

/** The messages of these reasons contain figures, which differ from node to node. */
const shortages: ReadonlyMap<string, string> = new Map([
  ["insufficient_vcpus", "has too few free vCPUs"],
  ["insufficient_memory", "has too little free memory"],
  ["insufficient_disk", "has too little free disk space"],
]);

/** One group for the nodes with the same text. Nothing is left out. */
export function groupRefusals(refusals: readonly Refusal[]): readonly RefusalGroup[] {
  const groups = new Map<string, RefusalGroup & { readonly nodeIds: string[] }>();
  for (const { nodeId, reason = "", message: text } of refusals) {
    const group = groups.get(text) ?? { nodeIds: [], reason, text };
    groups.set(text, group);
    if (nodeId !== "") group.nodeIds.push(nodeId);
  }
  return [...groups.values()];
}

/** One sentence for each reason: `each of node-1 and node-2 is cordoned`. Of a shortage, it gives one node's figures. */
export function summarizeRefusals(refusals: readonly Refusal[]): readonly string[] {
  const byReason = Map.groupBy(groupRefusals(refusals), ({ nodeIds, reason, text }) =>
    nodeIds.length > 0 && shortages.has(reason) ? reason : text,
  );
  return [...byReason].flatMap(([reason, groups]) => {
    const [first] = groups;
    if (first === undefined || groups.length === 1) return groups.map(({ nodeIds, text }) => sentenceOf(nodeIds, text));
    const nodeIds = groups.flatMap((group) => group.nodeIds).toSorted();
    return `${sentenceOf(nodeIds, shortages.get(reason) ?? "")} (${sentenceOf(first.nodeIds.slice(0, 1), first.text)})`;
  });
}

function sentenceOf(nodeIds: readonly string[], text: string): string {
  if (nodeIds.length <= 1) return [...nodeIds, text].join(" ");
  const more = nodeIds.length - MAXIMUM_NAMED_NODES;
  const names = more > 0 ? [...nodeIds.slice(0, MAXIMUM_NAMED_NODES), `${more} more`] : nodeIds;
  return `each of ${names.slice(0, -1).join(", ")} and ${names.at(-1)} ${text}`;
}
