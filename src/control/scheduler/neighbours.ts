/** Answers affinity and anti-affinity questions during planning: the VMs on each node, and those just planned. */
import { type LabelTerm, matchesTerm, parseLabelTerm } from "#model/vm/label-term.ts";
import { createNeighbourIndex, type Neighbour, type NeighbourCounts } from "#store/cache/neighbour-index.ts";

type Labels = Readonly<Record<string, string>>;

export interface Neighbours {
  /** Number of VMs that match the term, on the node or, without one, anywhere. */
  count(term: string, nodeId?: string): number;
  /** The term by which a VM on the node avoids VMs with these labels. */
  termAgainst(labels: Labels, nodeId: string): string | undefined;
  add(neighbour: Neighbour): void;
}

/** @param leaving VMs that are counted in `current`, but will leave their nodes */
export function createNeighbours(current: NeighbourCounts, leaving: Iterable<Neighbour>): Neighbours {
  const planned = createNeighbourIndex();
  const indexes = [current, planned];
  const parsedTerms = new Map<string, LabelTerm | undefined>();
  for (const vm of leaving) planned.remove(vm);

  /** The planned index counts VMs that leave as -1. */
  function isAvoided(text: string, nodeId: string): boolean {
    return indexes.reduce((sum, index) => sum + (index.avoidedOn(nodeId)?.get(text)?.count ?? 0), 0) > 0;
  }

  return {
    count(text, nodeId) {
      const term = parsedTerms.getOrInsertComputed(text, parseLabelTerm);
      return term === undefined ? 0 : current.count(term, nodeId) + planned.count(term, nodeId);
    },
    termAgainst(labels, nodeId) {
      for (const index of indexes) {
        const avoided = index.avoidedOn(nodeId);
        if (avoided === undefined) continue;
        for (const [text, { term }] of avoided) if (matchesTerm(term, labels) && isAvoided(text, nodeId)) return text;
      }
      return undefined;
    },
    add: (vm) => planned.add(vm),
  };
}

export function matches(term: string, labels: Labels): boolean {
  const parsed = parseLabelTerm(term);
  return parsed !== undefined && matchesTerm(parsed, labels);
}
