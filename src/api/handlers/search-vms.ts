/** Searches, sorts and counts VMs on the server, so that a client needs only the few that it shows. */
import { create } from "@bufbuild/protobuf";
import {
  type SearchVmsRequest,
  type SearchVmsResponse,
  SearchVmsResponseSchema,
  type SummarizeVmsResponse,
  SummarizeVmsResponseSchema,
  VmOrder,
  VmTroubleKind,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { invalid } from "#model/names.ts";
import { olderDisksOf } from "#model/vm/older-disks.ts";
import type { Vm, VmState } from "#model/vm/vm.ts";
import { CANCELLED } from "#model/vm/vm-migration.ts";
import { compareStrings } from "#store/cache/sorted-set.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { vmStateCodec } from "#wire/enum-codec.ts";
import { estimateVmBytes, listedVmToMessage } from "#wire/vm-message.ts";
import { parsePageRequest, readPage } from "./pages.ts";

const MAXIMUM_TEXT_LENGTH = 256;
const VMS_OF_TROUBLE = 3;

/** What needs attention comes first. */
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

/**
 * @param candidates those that match the request's filter, sorted by name
 * @throws BlixardError INVALID_ARGUMENT
 */
export async function searchVms(
  candidates: readonly Vm[],
  request: SearchVmsRequest,
  turns: Turns,
): Promise<SearchVmsResponse> {
  const page = parsePageRequest({ pageSize: request.pageSize, pageToken: "" });
  const [matches, sort] = [parseConditions(request), parseOrder(request)];
  const found = sort(await flatMapInTurns(candidates, turns, (vm) => (matches(vm) ? vm : [])));
  const lastPage = Math.max(0, Math.ceil(found.length / page.size) - 1);
  const start = Math.min(request.page, lastPage) * page.size;
  const rules = { nameOf: ({ intent }: Vm) => intent.name, bytesOf: estimateVmBytes };
  const { items } = readPage(found.slice(start, start + page.size), page, rules);
  const vms = await flatMapInTurns(items, turns, listedVmToMessage);
  return create(SearchVmsResponseSchema, { vms, matchCount: found.length });
}

function parseConditions({ network, hasSnapshots, hasTrouble, ...request }: SearchVmsRequest): (vm: Vm) => boolean {
  if (request.text.length > MAXIMUM_TEXT_LENGTH)
    throw invalid("text", "the text is too long", `Use at most ${MAXIMUM_TEXT_LENGTH} characters.`);
  const text = request.text.trim().toLowerCase();
  const isInNetwork = ({ intent: { spec } }: Vm): boolean =>
    spec.network.kind === "private" && spec.network.network === network;
  return (vm) =>
    (network === "" || isInNetwork(vm)) &&
    (!hasSnapshots || vm.status.snapshots.length > 0) &&
    (!hasTrouble || troubleOf(vm) !== undefined) &&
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

/** Sorting is stable, so equal VMs stay in the order of their names. */
function parseOrder({ order, descending }: SearchVmsRequest): (byName: readonly Vm[]) => readonly Vm[] {
  const by =
    <K>(keyOf: (vm: Vm) => K, compare: (left: K, right: K) => number) =>
    (byName: readonly Vm[]): readonly Vm[] =>
      [...Map.groupBy(byName, keyOf)]
        .sort(([left], [right]) => (descending ? compare(right, left) : compare(left, right)))
        .flatMap(([, vms]) => vms);
  switch (order) {
    case VmOrder.UNSPECIFIED:
      return (byName) => (descending ? byName.toReversed() : byName);
    case VmOrder.STATE:
      return by(({ status }) => status.state, compareStates);
    case VmOrder.NODE:
      return by(({ placement }) => placement?.nodeId ?? "", compareStrings);
    case VmOrder.AGE:
      return by(
        ({ intent }) => intent.createTimeMs,
        (left, right) => right - left,
      );
    default:
      throw invalid("order", `${String(order)} is not an order`, "Use one that `VmOrder` lists.");
  }
}

function compareStates(left: VmState, right: VmState): number {
  return stateRanks[left] - stateRanks[right];
}

interface Trouble {
  readonly kind: VmTroubleKind;
  readonly first: Vm[];
  count: number;
  stateTimeMs: number;
}

/** @param vms sorted by name */
export async function summarizeVms(vms: readonly Vm[], turns: Turns): Promise<SummarizeVmsResponse> {
  const counts = new Map<VmState, number>();
  const nodeIds = new Set<string>();
  const troubles = new Map<string, Trouble>();
  for (const vm of vms) {
    const pause = turns.end();
    if (pause !== undefined) await pause;
    const { state, reason, stateTimeMs } = vm.status;
    counts.set(state, (counts.get(state) ?? 0) + 1);
    if (vm.placement?.nodeId !== undefined) nodeIds.add(vm.placement.nodeId);
    const kind = troubleOf(vm);
    if (kind === undefined) continue;
    const trouble = troubles.getOrInsert(`${kind} ${state} ${reason}`, { kind, first: [], count: 0, stateTimeMs });
    if (trouble.count++ < VMS_OF_TROUBLE) trouble.first.push(vm);
    trouble.stateTimeMs = Math.max(trouble.stateTimeMs, stateTimeMs);
  }
  return create(SummarizeVmsResponseSchema, {
    states: [...counts]
      .sort(([left], [right]) => compareStates(left, right))
      .map(([state, count]) => ({ state: vmStateCodec.toWire(state), count })),
    nodeIds: [...nodeIds].sort(),
    troubles: [...troubles.values()].map(({ kind, count, first, stateTimeMs }) => ({
      kind,
      count,
      vms: first.map(listedVmToMessage),
      // The time of a lost VM is that of its last report, not that of its loss.
      stateTime: kind === VmTroubleKind.LOST ? undefined : timeToMessage(stateTimeMs),
    })),
  });
}

/** Undefined if nobody needs to look at the VM. */
function troubleOf({ status, placement }: Vm): VmTroubleKind | undefined {
  const { migration, diskCopy, refusals = [] } = placement ?? {};
  if (status.state === "failed") return VmTroubleKind.FAILED;
  if (status.state === "lost") return VmTroubleKind.LOST;
  if (status.nextRestartTimeMs !== undefined) return VmTroubleKind.WAITS_FOR_RESTART;
  if (status.state === "pending" && refusals.length > 0) return VmTroubleKind.WAITS_FOR_NODE;
  if (diskCopy?.state === "complete" && diskCopy.scrub?.differences.length) return VmTroubleKind.COPIES_DIFFER;
  if (migration?.failure && migration.failure !== CANCELLED) return VmTroubleKind.NOT_MOVED;
  if (status.warnings?.length) return VmTroubleKind.WARNING;
  return olderDisksOf(placement).some(({ isUnknown }) => isUnknown) ? VmTroubleKind.UNKNOWN_DISKS : undefined;
}
