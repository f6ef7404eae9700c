/**
 * Counts VMs on nodes by their labels, so that affinity and anti-affinity need no scan of all VMs. Updated VM by VM.
 * Each project has its own counts: its rules neither reveal the VMs of others nor keep them from a node.
 */
import { addCount, setIn } from "#base/maps.ts";
import { type LabelTerm, parseLabelTerm } from "#model/vm/label-term.ts";
import type { VmOwner, VmSpec } from "#model/vm/vm.ts";

export interface Neighbour extends Pick<VmSpec, "labels" | "antiAffinity"> {
  readonly nodeId: string;
  readonly project: string;
  readonly owner?: VmOwner | undefined;
}

export interface NeighbourCounts {
  /** Number of VMs that match the term, on the node or, without one, anywhere. */
  count(term: LabelTerm, nodeId?: string): number;
  /** Number of VMs on the node that have one of the keys of `siblingKeysOf`. */
  countSiblings(key: string, nodeId: string): number;
  /** Terms by which VMs on the node avoid others, by their text. Undefined: there are none. */
  avoidedOn(nodeId: string): ReadonlyMap<string, AvoidedTerm> | undefined;
}

export interface NeighbourIndex {
  of(project: string): NeighbourCounts;
  add(neighbour: Neighbour): void;
  remove(neighbour: Neighbour): void;
}

export interface AvoidedTerm {
  readonly term: LabelTerm;
  readonly count: number;
}

const anyVm = "";

/** The first key stands for the owner's VMs with the same version, the second for all. No label has such a key. */
export function siblingKeysOf({ id, version }: VmOwner): readonly [string, string] {
  return [` ${id} ${version}`, ` ${id}`];
}

export function createNeighbourIndex(): NeighbourIndex {
  const byProject = new Map<string, ReturnType<typeof createCounts>>();

  function change(neighbour: Neighbour, sign: 1 | -1): void {
    const counts = byProject.getOrInsertComputed(neighbour.project, createCounts);
    counts.change(neighbour, sign);
    if (counts.isEmpty()) byProject.delete(neighbour.project);
  }

  return {
    of: (project) => byProject.get(project) ?? noNeighbours,
    add: (neighbour) => change(neighbour, 1),
    remove: (neighbour) => change(neighbour, -1),
  };
}

const noNeighbours: NeighbourCounts = { count: () => 0, countSiblings: () => 0, avoidedOn: () => undefined };

function createCounts(): NeighbourCounts & { change(neighbour: Neighbour, sign: 1 | -1): void; isEmpty(): boolean } {
  const everywhere = new Map<string, number>();
  const byNode = new Map<string, Map<string, number>>();
  const avoidedByNode = new Map<string, Map<string, AvoidedTerm>>();

  function change({ nodeId, labels, antiAffinity, owner }: Neighbour, sign: 1 | -1): void {
    const onNode = byNode.getOrInsertComputed(nodeId, () => new Map<string, number>());
    const note = (label: string): void => {
      addCount(everywhere, label, sign);
      addCount(onNode, label, sign);
    };
    note(anyVm);
    if (owner !== undefined) for (const key of siblingKeysOf(owner)) note(key);
    for (const [key, value] of Object.entries(labels)) {
      note(key);
      note(`${key}=${value}`);
    }
    if (onNode.size === 0) byNode.delete(nodeId);
    for (const text of antiAffinity) avoid(nodeId, text, sign);
  }

  function avoid(nodeId: string, text: string, sign: 1 | -1): void {
    const term = parseLabelTerm(text);
    if (term === undefined) return;
    const count = (avoidedByNode.get(nodeId)?.get(text)?.count ?? 0) + sign;
    setIn(avoidedByNode, nodeId, text, count === 0 ? undefined : { term, count });
  }

  return {
    count({ key, value, negated }, nodeId) {
      const counts = nodeId === undefined ? everywhere : byNode.get(nodeId);
      const matching = counts?.get(value === undefined ? key : `${key}=${value}`) ?? 0;
      return negated ? (counts?.get(anyVm) ?? 0) - matching : matching;
    },
    countSiblings: (key, nodeId) => byNode.get(nodeId)?.get(key) ?? 0,
    avoidedOn: (nodeId) => avoidedByNode.get(nodeId),
    change,
    isEmpty: () => byNode.size === 0 && avoidedByNode.size === 0,
  };
}
