/** Answers affinity and anti-affinity questions during planning: the VMs on each node, and those just planned. */
import { type LabelTerm, matchesTerm, parseLabelTerm } from "#model/vm/label-term.ts";
import { createNeighbourIndex, type Neighbour, type NeighbourIndex } from "#store/cache/neighbour-index.ts";

type Labels = Readonly<Record<string, string>>;

export interface Neighbours {
  /** Number of VMs of the project that match the term, on the node or, without one, anywhere. */
  count(project: string, term: string, nodeId?: string): number;
  /** The term by which a VM of the project on the node avoids VMs with these labels. */
  termAgainst(project: string, labels: Labels, nodeId: string): string | undefined;
  countSiblings(project: string, key: string, nodeId: string): number;
  add(neighbour: Neighbour): void;
}

/** @param leaving VMs that are counted in `current`, but will leave their nodes */
export function createNeighbours(current: Pick<NeighbourIndex, "of">, leaving: Iterable<Neighbour>): Neighbours {
  const planned = createNeighbourIndex();
  const indexes = [current, planned];
  const parsedTerms = new Map<string, LabelTerm | undefined>();
  for (const vm of leaving) planned.remove(vm);

  /** The planned index counts VMs that leave as -1. */
  function isAvoided(project: string, text: string, nodeId: string): boolean {
    return indexes.reduce((sum, index) => sum + (index.of(project).avoidedOn(nodeId)?.get(text)?.count ?? 0), 0) > 0;
  }

  return {
    count(project, text, nodeId) {
      const term = parsedTerms.getOrInsertComputed(text, parseLabelTerm);
      return term === undefined ? 0 : current.of(project).count(term, nodeId) + planned.of(project).count(term, nodeId);
    },
    termAgainst(project, labels, nodeId) {
      for (const index of indexes) {
        const avoided = index.of(project).avoidedOn(nodeId);
        if (avoided === undefined) continue;
        for (const [text, { term }] of avoided)
          if (matchesTerm(term, labels) && isAvoided(project, text, nodeId)) return text;
      }
      return undefined;
    },
    countSiblings: (project, key, nodeId) =>
      current.of(project).countSiblings(key, nodeId) + planned.of(project).countSiblings(key, nodeId),
    add: (vm) => planned.add(vm),
  };
}

export function matches(term: string, labels: Labels): boolean {
  const parsed = parseLabelTerm(term);
  return parsed !== undefined && matchesTerm(parsed, labels);
}
