/** Which VMs a list shows, and in which order. The address of the page contains it, so links show the same. Pure. */
import { type Vm, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { timestampMs } from "./time.ts";
import { stateName } from "./vm-texts.ts";

export const sortKeys = ["name", "state", "node", "age"] as const;
export type SortKey = (typeof sortKeys)[number];

export interface VmSelection {
  /** Part of the name, the image, an ID or a label `key=value`. */
  readonly text: string;
  /** Such as `running`. Empty: all. */
  readonly state: string;
  /** ID. Empty: all. */
  readonly node: string;
  readonly sort: SortKey;
  readonly descending: boolean;
  /** From 0. */
  readonly page: number;
}

export const allVms: VmSelection = { text: "", state: "", node: "", sort: "name", descending: false, page: 0 };

export function parseSelection(search: string): VmSelection {
  const given = new URLSearchParams(search);
  const sort = given.get("sort") ?? "";
  return {
    text: given.get("q") ?? "",
    state: given.get("state") ?? "",
    node: given.get("node") ?? "",
    sort: sortKeys.find((key) => key === sort.replace(/^-/, "")) ?? "name",
    descending: sort.startsWith("-"),
    page: Math.max(0, Math.trunc(Number(given.get("page")) || 1) - 1),
  };
}

/** `?state=failed`. Empty for all VMs. */
export function formatSelection({ text, state, node, sort, descending, page }: VmSelection): string {
  const order = `${descending ? "-" : ""}${sort}`;
  const values = {
    q: text,
    state,
    node,
    sort: order === "name" ? "" : order,
    page: page === 0 ? "" : String(page + 1),
  };
  const search = new URLSearchParams(Object.entries(values).filter(([, value]) => value !== "")).toString();
  return search === "" ? "" : `?${search}`;
}

/** Sorted, on all pages. */
export function selectVms(vms: Iterable<Vm>, selection: VmSelection): readonly Vm[] {
  const { state, node, sort, descending } = selection;
  const text = selection.text.trim().toLowerCase();
  const wanted = STATE_ORDER.find((known) => stateName(known) === state);
  const selected = [...vms].filter(
    (vm) =>
      (state === "" || (wanted !== undefined && vm.status?.state === wanted)) &&
      (node === "" || vm.status?.nodeId === node) &&
      (text === "" || contains(vm, text)),
  );
  const direction = descending ? -1 : 1;
  return selected.sort((left, right) => direction * compare(sort, left, right) || byName(left, right));
}

/** Why the list is empty. A link may have a state that does not exist, or a node that is gone. */
export function explainNoMatch(vms: readonly Vm[], { state, node }: VmSelection): string {
  if (state !== "" && !STATE_ORDER.some((known) => stateName(known) === state)) return `There is no state "${state}".`;
  if (node !== "" && !vms.some(({ status }) => status?.nodeId === node)) return `No VM is on a node named "${node}".`;
  return "No VM matches.";
}

function contains({ id, name, spec }: Vm, text: string): boolean {
  return (
    name.includes(text) ||
    id.startsWith(text) ||
    (spec?.image.toLowerCase().includes(text) ?? false) ||
    Object.entries(spec?.labels ?? {}).some(([key, value]) => `${key}=${value}`.toLowerCase().includes(text))
  );
}

/** What needs attention comes first. */
const STATE_ORDER: readonly VmState[] = [
  VmState.FAILED,
  VmState.LOST,
  VmState.PENDING,
  VmState.SCHEDULED,
  VmState.PREPARING,
  VmState.STARTING,
  VmState.STOPPING,
  VmState.MIGRATING,
  VmState.PAUSED,
  VmState.RUNNING,
  VmState.STOPPED,
];

function compare(sort: SortKey, left: Vm, right: Vm): number {
  switch (sort) {
    case "name":
      return byName(left, right);
    case "state":
      return stateRank(left) - stateRank(right);
    case "node":
      return compareText(left.status?.nodeId ?? "", right.status?.nodeId ?? "");
    case "age":
      return (timestampMs(right.createTime) ?? 0) - (timestampMs(left.createTime) ?? 0);
  }
}

function stateRank({ status }: Vm): number {
  return STATE_ORDER.indexOf(status?.state ?? VmState.UNSPECIFIED);
}

function byName(left: Vm, right: Vm): number {
  return compareText(left.name, right.name);
}

/** Much faster than `localeCompare`, and names are ASCII. */
function compareText(left: string, right: string): number {
  return left === right ? 0 : left < right ? -1 : 1;
}

/** States that VMs are in, with their number, in the order of urgency. */
export function countStates(vms: Iterable<Vm>): readonly (readonly [state: string, count: number])[] {
  const counts = new Map<VmState, number>();
  for (const { status } of vms) {
    const state = status?.state ?? VmState.UNSPECIFIED;
    counts.set(state, (counts.get(state) ?? 0) + 1);
  }
  return STATE_ORDER.flatMap((state) => {
    const count = counts.get(state);
    return count === undefined ? [] : [[stateName(state), count] as const];
  });
}
