/**
 * Decides which traces stay longest. Each holder, which is a project, a user or the cluster, has the same shelves, and
 * a block has the traces of one shelf. Pure.
 */
import { largestOf } from "#base/shares.ts";
import { durationOf, SLOW_REQUEST_MS } from "#model/telemetry/trace-search.ts";
import { bytesOf, type Entry, type Head } from "./entry.ts";

/** A higher shelf stays longer. The numbers are stored. */
export const shelves = {
  /** Health checks, and calls that only read. */
  routine: 0,
  requests: 1,
  /** Failed and slow requests, and those of a boot. */
  notable: 2,
  /** What the cluster did with VMs and groups. */
  operations: 3,
  evidence: 4,
} as const;

/** When a holder gives way, the bytes of each shelf count so many times. So a flood of failures leaves room for others. */
const WEIGHTS: readonly number[] = [16, 4, 1, 1, 1];
/** A larger block compresses little better, and makes reading one trace slower. */
const BLOCK_BYTES = 256 * 1024;

export interface PlannedBlock {
  readonly holder: string;
  readonly shelf: number;
  readonly entries: readonly Entry[];
}

export function shelfOf(head: Head): number {
  if (head.isCopy || head.isExample) return shelves.evidence;
  if (!head.isOfApplication) {
    if (head.vmId !== "" || head.group !== "") return shelves.operations;
    return head.isFailed ? shelves.notable : shelves.routine;
  }
  if (head.isCheck) return shelves.routine;
  const isNotable = head.isFailed || durationOf(head) >= SLOW_REQUEST_MS || head.causes.length > 0;
  return isNotable ? shelves.notable : shelves.requests;
}

/** The entries with the same key stay equally long, because a trace with holes is of little use. */
export function traceKeyOf({ holder, head }: Entry): string {
  return head.traceId + holder;
}

/** @param raised the traces that are known to belong on a shelf above that of ordinary requests, by their key */
export function planBlocks(entries: readonly Entry[], raised: ReadonlyMap<string, number>): PlannedBlock[] {
  const shelfOfEntry = (entry: Entry): number => Math.max(shelfOf(entry.head), raised.get(traceKeyOf(entry)) ?? 0);
  return [...Map.groupBy(entries, ({ holder }) => holder)].flatMap(([holder, own]) =>
    [...Map.groupBy(own, shelfOfEntry)].flatMap(([shelf, some]) =>
      cutIntoBlocks(some).map((part) => ({ holder, shelf, entries: part })),
    ),
  );
}

/** The entries of a VM are alike, so they compress better together, and a search for it reads fewer blocks. */
export function cutIntoBlocks(entries: readonly Entry[]): Entry[][] {
  const ordered = [...Map.groupBy(entries, ({ head }) => head.vmId).values()].flat();
  const totalBytes = ordered.reduce((sum, entry) => sum + bytesOf(entry), 0);
  const targetBytes = totalBytes / Math.ceil(totalBytes / BLOCK_BYTES);
  const blocks: Entry[][] = [];
  let bytes = Infinity;
  for (const entry of ordered) {
    if (bytes >= targetBytes) {
      blocks.push([]);
      bytes = 0;
    }
    blocks.at(-1)?.push(entry);
    bytes += bytesOf(entry);
  }
  return blocks;
}

/**
 * Returns whose block goes next: the oldest one on this shelf or a lower one. So a failed trace never goes before an
 * ordinary one that is older.
 * @param usage the bytes on each shelf of each holder
 */
export function planEviction(
  usage: ReadonlyMap<string, readonly number[]>,
): { readonly holder: string; readonly highestShelf: number } | undefined {
  const [holder, bytes] = largestOf(usage, ([, own]) => own.reduce((sum, each) => sum + each, 0)) ?? [];
  if (holder === undefined || bytes === undefined) return undefined;
  const highestShelf = largestOf(WEIGHTS.keys(), (shelf) => (bytes[shelf] ?? 0) * (WEIGHTS[shelf] ?? 1)) ?? 0;
  return { holder, highestShelf };
}
