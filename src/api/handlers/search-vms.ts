/**
 * Searches, sorts and counts VMs on the server, so that a client needs only the few that it shows.
 *
 * A browser that followed 100,000 VMs would need many seconds for its first view, and again whenever its tab was
 * hidden. Pages have numbers instead of tokens, because people jump between them, and a VM that is seen twice does no
 * harm.
 */
import { create } from "@bufbuild/protobuf";
import {
  type SearchVmsRequest,
  type SearchVmsResponse,
  SearchVmsResponseSchema,
  type SummarizeVmsResponse,
  SummarizeVmsResponseSchema,
  type VmBackups,
  VmOrder,
  VmTroubleKind,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { compareNaturally } from "#base/natural-order.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { invalid } from "#model/names.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { warningsOf } from "#disks/rules/vm-volumes.ts";
import type { Vm, VmState } from "#model/vm/vm.ts";
import { compareStrings, createSortedSet } from "#store/cache/sorted-set.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { vmStateCodec } from "#wire/enum-codec.ts";
import { estimateVmBytes, listedVmToMessage } from "#wire/vm-message.ts";
import { parsePageRequest, readPage } from "./pages.ts";

const MAXIMUM_TEXT_LENGTH = 256;
const VMS_PER_STEP = 500;
const VMS_OF_TROUBLE = 3;
const MAXIMUM_TROUBLES = 100;

/** VMs that need attention come first. */
const stateRanks: Readonly<Record<VmState, number>> = {
  failed: 0,
  lost: 1,
  pending: 2,
  scheduled: 3,
  preparing: 4,
  starting: 5,
  stopping: 6,
  migrating: 7,
  paused: 8,
  running: 9,
  stopped: 10,
};

export interface Candidates {
  /** The VMs are in any order, because the cache gives them much faster than by name. */
  readonly vms: readonly Vm[];
  /** Returns whether the caller may see the VM, and the request's filter matches it. */
  readonly matches: (vm: Vm) => boolean;
  /** It may return undefined for a VM of which no job has failed. */
  readonly backupsOf?: (vm: Vm) => VmBackups | undefined;
  readonly turns: Turns;
}

type Compare = (left: Vm, right: Vm) => number;

/** @throws BlixardError INVALID_ARGUMENT */
export async function searchVms(candidates: Candidates, request: SearchVmsRequest): Promise<SearchVmsResponse> {
  const page = parsePageRequest({ pageSize: request.pageSize, pageToken: "" });
  const isWanted = parseConditions(request, candidates);
  const first = keepFirst((request.page + 1) * page.size, parseOrder(request));
  let matchCount = 0;
  await forEachMatch(candidates, (vm) => {
    if (!isWanted(vm)) return;
    matchCount++;
    first.add(vm);
  });
  const lastPage = Math.max(0, Math.ceil(matchCount / page.size) - 1);
  const ofPage = first.sorted().drop(Math.min(request.page, lastPage) * page.size);
  const { items } = readPage(ofPage, page, { nameOf: ({ intent }) => intent.name, bytesOf: estimateVmBytes });
  const vms = await flatMapInTurns(items, candidates.turns, listedVmToMessage);
  return create(SearchVmsResponseSchema, { vms, matchCount });
}

async function forEachMatch({ vms, matches, turns }: Candidates, visit: (vm: Vm) => void): Promise<void> {
  for (let start = 0; start < vms.length; start += VMS_PER_STEP) {
    await turns.end();
    for (const vm of vms.slice(start, start + VMS_PER_STEP)) if (matches(vm)) visit(vm);
  }
}

/** The first `count` of the VMs that are added. Most of the others cost one comparison. */
function keepFirst(count: number, compare: Compare) {
  const kept = createSortedSet(compare);
  let last: Vm | undefined;
  return {
    add(vm: Vm): void {
      if (last !== undefined && compare(vm, last) > 0) return;
      kept.add(vm);
      if (kept.size % count === 0) [last] = kept.from().drop(count - 1);
    },
    sorted: () => kept.from().take(count),
  };
}

function parseConditions(
  { network, hasSnapshots, hasTrouble, ...request }: SearchVmsRequest,
  candidates: Candidates,
): (vm: Vm) => boolean {
  if (request.text.length > MAXIMUM_TEXT_LENGTH)
    throw invalid("text", "the text is too long", `Use at most ${MAXIMUM_TEXT_LENGTH} characters.`);
  const text = request.text.trim().toLowerCase();
  const isInNetwork = ({ intent: { spec } }: Vm): boolean =>
    spec.network.kind === "private" && spec.network.network === network;
  return (vm) =>
    (network === "" || isInNetwork(vm)) &&
    (!hasSnapshots || vm.status.snapshots.length > 0) &&
    (!hasTrouble || troubleOf(vm, candidates) !== undefined) &&
    (text === "" || contains(vm, text));
}

function contains({ intent: { id, name, spec } }: Vm, text: string): boolean {
  return (
    name.includes(text) ||
    id.startsWith(text) ||
    spec.image.toLowerCase().includes(text) ||
    Object.entries(spec.labels).some(([key, value]) => `${key}=${value}`.toLowerCase().includes(text))
  );
}

function parseOrder({ order, descending }: SearchVmsRequest): Compare {
  const compare = orders.get(order);
  if (compare === undefined) throw invalid("order", `${order} is not an order`, "Use one that `VmOrder` lists.");
  return (left, right) => (descending ? compare(right, left) : compare(left, right)) || compareNames(left, right);
}

const orders = new Map<VmOrder, Compare>([
  [VmOrder.UNSPECIFIED, compareNames],
  [VmOrder.STATE, (left, right) => compareStates(left.status.state, right.status.state)],
  [VmOrder.NODE, (left, right) => compareNaturally(left.placement?.nodeId ?? "", right.placement?.nodeId ?? "")],
  [VmOrder.AGE, (left, right) => right.intent.createTimeMs - left.intent.createTimeMs],
]);

/** Two VMs have the same name for a moment, while one replaces the other. */
function compareNames({ intent: left }: Vm, { intent: right }: Vm): number {
  return (
    compareStrings(left.project, right.project) ||
    compareNaturally(left.name, right.name) ||
    compareStrings(left.id, right.id)
  );
}

function compareStates(left: VmState, right: VmState): number {
  return stateRanks[left] - stateRanks[right];
}

/** These begin with the VM's state. The time of a lost VM is that of its last report, not that of its loss. */
const datedTroubles = new Set<VmTroubleKind>([
  VmTroubleKind.FAILED,
  VmTroubleKind.WAITS_FOR_RESTART,
  VmTroubleKind.WAITS_FOR_NODE,
]);

interface Trouble {
  readonly kind: VmTroubleKind;
  readonly first: ReturnType<typeof keepFirst>;
  count: number;
  stateTimeMs: number;
}

export async function summarizeVms(candidates: Candidates): Promise<SummarizeVmsResponse> {
  const counts = new Map<VmState, number>();
  const nodeIds = new Set<string>();
  const troubles = new Map<string, Trouble>();
  await forEachMatch(candidates, (vm) => {
    const { state, reason, stateTimeMs } = vm.status;
    counts.set(state, (counts.get(state) ?? 0) + 1);
    if (vm.placement?.nodeId !== undefined) nodeIds.add(vm.placement.nodeId);
    const kind = troubleOf(vm, candidates);
    if (kind === undefined) return;
    const trouble = troubles.getOrInsertComputed(`${kind} ${vm.intent.project} ${state} ${reason}`, () => {
      return { kind, first: keepFirst(VMS_OF_TROUBLE, compareNames), count: 0, stateTimeMs };
    });
    trouble.count++;
    trouble.first.add(vm);
    trouble.stateTimeMs = Math.max(trouble.stateTimeMs, stateTimeMs);
  });
  return create(SummarizeVmsResponseSchema, {
    states: [...counts]
      .sort(([left], [right]) => compareStates(left, right))
      .map(([state, count]) => ({ state: vmStateCodec.toWire(state), count })),
    nodeIds: [...nodeIds].sort(),
    truncated: troubles.size > MAXIMUM_TROUBLES,
    troubles: [...troubles]
      .sort(([leftKey, left], [rightKey, right]) => left.kind - right.kind || compareStrings(leftKey, rightKey))
      .slice(0, MAXIMUM_TROUBLES)
      .map(([, { kind, count, first, stateTimeMs }]) => ({
        kind,
        count,
        vms: Array.from(first.sorted(), (vm) => ({ ...listedVmToMessage(vm), backups: candidates.backupsOf?.(vm) })),
        stateTime: datedTroubles.has(kind) ? timeToMessage(stateTimeMs) : undefined,
      })),
  });
}

/** Undefined if nobody needs to look at the VM. */
function troubleOf(vm: Vm, { backupsOf }: Candidates): VmTroubleKind | undefined {
  const { status, placement } = vm;
  const { migration, diskCopy, refusals = [] } = placement ?? {};
  if (status.state === "failed") return VmTroubleKind.FAILED;
  if (status.state === "lost") return VmTroubleKind.LOST;
  if (status.nextRestartTimeMs !== undefined) return VmTroubleKind.WAITS_FOR_RESTART;
  if (status.state === "pending" && refusals.length > 0) return VmTroubleKind.WAITS_FOR_NODE;
  if (diskCopy?.state === "complete" && diskCopy.scrub?.differences.length) return VmTroubleKind.COPIES_DIFFER;
  if (migration?.failure && migration.isCancelled !== true) return VmTroubleKind.NOT_MOVED;
  if (warningsOf(vm).length > 0) return VmTroubleKind.WARNING;
  if (olderDisksOf(placement).some(({ state }) => state === "found")) return VmTroubleKind.UNKNOWN_DISKS;
  // A volume that needs the copy has a warning of its own.
  if (status.state === "running" && vm.intent.spec.diskCopies > 1 && diskCopy?.state !== "complete")
    return VmTroubleKind.NO_COPY;
  const backups = backupsOf?.(vm);
  return backups?.failure || backups?.bootCheck?.failure ? VmTroubleKind.BACKUP_FAILED : undefined;
}
