/**
 * The serial log belongs to the VM. It has one part for each placement, known by its epoch, and offsets count from the
 * beginning of the part. The VM's node has all parts; other nodes only have them until they have handed them over. Pure.
 *
 *   serial-<offset>.log     what guests write on this node, with offsets of their own
 *   <epoch>-<offset>.log    a piece of a part. A gap between pieces is output that was dropped
 *   <epoch>-<offset>.end    empty: the VM left the node of this part when the part had this length
 *
 * `log/log-frames.ts` has the format of their content.
 */
import { isWithinLast } from "#base/clock.ts";
import { outgoingCopyOf } from "#disks/rules/disk-copy.ts";
import type { VmPlacement } from "./vm-placement.ts";
import type { VmAssignment } from "./vm.ts";
import { isSender } from "./vm-migration.ts";

export const vmLogLimits = {
  /** This limits all parts together, unless `history.log_limit` is set. */
  bytes: 16 * 1024 * 1024,
  files: 512,
  /** A larger file is not continued, because the oldest output is dropped by the file. */
  fileBytes: 1024 * 1024,
} as const;

export interface LogPosition {
  readonly epoch: number;
  readonly offset: number;
}

export interface LogPiece extends LogPosition {
  readonly data: Uint8Array;
  /** The part ends after it. */
  readonly isLast: boolean;
}

/** A node has this part of the log up to `offset`. */
export interface LogPart extends LogPosition {
  readonly isComplete: boolean;
}

export interface StoredLogFile {
  readonly name: string;
  readonly sizeBytes: number;
}

export interface LogFile extends StoredLogFile, LogPosition {
  readonly kind: "own" | "piece" | "end";
}

export interface EarlierStay {
  readonly epoch: number;
  readonly nodeId: string;
  /** Its part is probably on its way. */
  readonly isExpected: boolean;
}

/** A node sends its parts of the log to this destination when the VM is not on that node. */
export type LogDestination =
  /** `owner`: the VM's node. `relay`: it has no new node yet, and the sender may be switched off before it has one. */
  | { readonly kind: "owner" | "relay"; readonly address: string }
  /** `later`: no node can take them now. `discard`: the VM was deleted. */
  | { readonly kind: "later" | "discard" };

const FILE_NAME = /^(serial|\d+)-(\d+)\.(log|end)$/;
const HAND_OVER_MS = 60_000;

export function logFileName({ epoch, offset }: LogPosition, kind: "piece" | "end"): string {
  return `${epoch}-${offset}.${kind === "end" ? "end" : "log"}`;
}

/** Sorts files as in the log. Without `ownEpoch`, the VM's epoch on this node, its own files are left out. */
export function orderLogFiles(stored: readonly StoredLogFile[], ownEpoch?: number): readonly LogFile[] {
  const files = stored.flatMap((file): LogFile | [] => {
    const [, part, offset, ending] = FILE_NAME.exec(file.name) ?? [];
    const epoch = part === "serial" ? ownEpoch : Number(part);
    if (part === undefined || epoch === undefined) return [];
    return {
      ...file,
      epoch,
      offset: Number(offset),
      kind: part === "serial" ? "own" : ending === "end" ? "end" : "piece",
    };
  });
  const base = ownBaseOf(files, ownEpoch);
  return files
    .map((file) => (file.kind === "own" ? { ...file, offset: base + file.offset } : file))
    .toSorted((left, right) => left.epoch - right.epoch || left.offset - right.offset || rankOf(left) - rankOf(right));
}

/** Orders files that begin at the same offset. */
function rankOf({ kind, sizeBytes }: LogFile): number {
  return kind === "end" ? 1 : kind === "piece" && sizeBytes === 0 ? 0 : 2;
}

/** Offset at which the node's own files begin. After a drain that was called off, a VM continues a part that had ended. */
export function ownBaseOf(files: readonly LogFile[], ownEpoch: number | undefined): number {
  return Math.max(
    0,
    ...files.filter(({ kind, epoch }) => kind === "end" && epoch === ownEpoch).map(({ offset }) => offset),
  );
}

export function endOf({ epoch, offset, sizeBytes }: LogFile): LogPosition {
  return { epoch, offset: offset + sizeBytes };
}

export function partsOf(files: readonly LogFile[]): readonly LogPart[] {
  const lastFiles = new Map(files.map((file) => [file.epoch, file]));
  return [...lastFiles.values()].map((last) => ({ ...endOf(last), isComplete: last.kind === "end" }));
}

/** Returns the stays whose parts are not completely among the files. */
export function missingStays(files: readonly LogFile[], earlier: readonly EarlierStay[]): readonly EarlierStay[] {
  const complete = partsOf(files).flatMap((part) => (part.isComplete ? part.epoch : []));
  return earlier.filter((stay) => !complete.includes(stay.epoch));
}

/** Returns the bytes to append to each file. It skips those that the node already has, so a piece may be sent again. */
export function planAppend(files: readonly LogFile[], piece: LogPiece): readonly (readonly [string, Uint8Array])[] {
  const { epoch } = piece;
  const last = files.findLast((file) => file.epoch === epoch);
  const known = last === undefined ? 0 : endOf(last).offset;
  const offset = Math.max(piece.offset, known);
  const data = piece.data.subarray(offset - piece.offset);
  const continues = last?.kind === "piece" && offset === known && last.sizeBytes < vmLogLimits.fileBytes;
  // A node that lost its power may have less than it had sent.
  const end = { epoch, offset: offset + data.length };
  return [
    ...(data.length > 0 ? [[continues ? last.name : logFileName({ epoch, offset }, "piece"), data] as const] : []),
    ...(piece.isLast ? [[logFileName(end, "end"), new Uint8Array()] as const] : []),
  ];
}

/** The oldest files, without which the log is within its limits. Ends stay, so that their parts do not seem to be missing. */
export function planTrim(files: readonly LogFile[], limitBytes: number = vmLogLimits.bytes): readonly LogFile[] {
  let bytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  let count = files.length;
  return files.filter(({ kind, sizeBytes }) => {
    const isDropped = kind !== "own" && (count > vmLogLimits.files || (bytes > limitBytes && sizeBytes > 0));
    if (isDropped) {
      bytes = bytes - sizeBytes;
      count = count - 1;
    }
    return isDropped;
  });
}

/** Address of the node on which the VM may continue at any moment: by a migration, or from the copy of its disks. */
export function successorAddressOf(assignment: VmAssignment): string | undefined {
  return (isSender(assignment) ? assignment.migration : outgoingCopyOf(assignment))?.toAddress;
}

/** Oldest first, as far as the history goes back. */
export function earlierStays(
  placement: VmPlacement | undefined,
  isAlive: (nodeId: string) => boolean,
  nowMs: number,
): readonly EarlierStay[] {
  const { history = [], epoch: current = 0, timeMs = 0 } = placement ?? {};
  return history.toReversed().flatMap(({ nodeId, epoch = 0 }) => {
    if (nodeId === undefined || epoch === 0 || epoch >= current) return [];
    return { epoch, nodeId, isExpected: isWithinLast(HAND_OVER_MS, timeMs, nowMs) && isAlive(nodeId) };
  });
}
