/**
 * The record of a disk set, and the one rule that says when its files are deleted. Pure.
 *
 * A disk set is all disks of one VM on one node, or the file of one detached volume on one node. A node deletes a set only
 * if its record says `obsolete`, and only `planDeletions` says that. So a lost, late or forgotten record can only keep
 * data for longer. A set is deleted in these cases, and in no other:
 *
 * 1. It never became complete, and nobody writes to it any more.
 * 2. It is older, and its successor has proved good: that has all its copies, and a VM has booted from it.
 * 3. It has expired: its owner was deleted a day ago, or a user has purged it. A found set expires only by a purge.
 * 4. Its owner has more than eight older sets, and it is neither among the first four nor the last four.
 *
 * The rule has these limits:
 *
 * - Cases 2 and 4 spare a set with a volume that the VM's present disks lack.
 * - A VM without persistent disks has no sets. Its files end when it leaves its node.
 * - If volumes were the only persistent disks of a deleted VM, its sets expire as soon as the volumes have left them.
 * - An attach moves the volume's file into the VM's set on the same node, so it is no longer a set of its own.
 * - An attach that is called off removes the file that it had prepared. That was empty, or equal to one of the volume's sets.
 * - If a set has a disk that its VM has given up, it keeps that file under another name, and the file ends with the set.
 * - A VM's copy drops the disk of a detached volume when the volume's own sets are complete (`vm-volumes.ts`).
 * - A node deletes a file that it has just restored from a backup, if that file has no live record any more. This is
 *   case 1: the node has not reported the file as complete, so no guest has had it.
 * - If the store cannot know whether a set became complete, case 1 does not apply (`assumeComplete`).
 * - A node keeps an obsolete set if a guest has run on it without the store's knowledge. The set becomes `found`.
 * - So does a set with a disk that a recovered store has forgotten, unless a user has purged it.
 */
import { assert } from "#base/assert.ts";
import type { Period } from "#model/measured-time.ts";

/** Lists the states that can follow each state. */
const TRANSITIONS = {
  /** Another node fills it, for a copy or for a move. */
  receiving: ["current", "abandoned"],
  /** It has the present data of its owner. The file of a volume goes back to `receiving` if it vanishes. */
  current: ["older", "differing", "receiving", "found", "obsolete"],
  /** It was complete, and gets no more writes. The file of a volume goes back to `receiving` if it is needed again. */
  older: ["current", "receiving", "found", "obsolete"],
  /** It is older, but a scrub has found that it differs from its successor. Either may be the right one. */
  differing: ["current", "found", "obsolete"],
  /** The store had no record of it, or none of a guest that ran on it. It may be newer than the current set. */
  found: ["current", "receiving", "obsolete"],
  /** Its transfer has ended before it was complete. */
  abandoned: ["found", "obsolete"],
  /** Its node deletes it. The record ends when the node reports that. */
  obsolete: ["found"],
} as const;

export type DiskSetState = keyof typeof TRANSITIONS;
export const diskSetStates = Object.keys(TRANSITIONS) as readonly DiskSetState[];

/** The records are stored with their owner, so they change in the same transaction. The last one has changed last. */
export interface DiskSet {
  /** It is unique on its node. The files of a detached volume have the same ID if they have the same content. */
  readonly id: string;
  readonly nodeId: string;
  /** The ID of a VM or a volume. */
  readonly ownerId: string;
  readonly state: DiskSetState;
  /** Says why it has this state. */
  readonly reason: string;
  /** It has had this state since then. An older set lacks what was written later. */
  readonly timeMs: number;
  /** Only a deletion of its owner or a purge sets it. */
  readonly expiry?: TrashExpiry | undefined;
  /** Its files must exist. Otherwise, the node of a VM creates them, and that of a volume has yet to confirm its file. */
  readonly hasData: boolean;
  /** The store knows that a guest may have run on it. */
  readonly hasRun: boolean;
  /** It has been a copy. So its node checks it before a guest runs on it for the first time. */
  readonly wasCopy?: boolean | undefined;
  /** It is `differing`, and no user has decided that its successor is the right one. */
  readonly isDisputed?: boolean | undefined;
  /** A set of a VM that is not in use contains these of the VM's present volumes. */
  readonly volumeIds: readonly string[];
}

/**
 * Says how long deleted data stays in the trash.
 *
 * - `kept`: until this time.
 * - `purged`: a user has given the data up.
 * - `nothing_to_keep`: the VM has no persistent disk of its own. Nobody has given data up, so a node still keeps a disk
 *   that a recovered store has forgotten.
 */
export type TrashExpiry =
  | { readonly state: "kept"; readonly timeMs: number }
  | { readonly state: "purged" | "nothing_to_keep" };

/** The rule needs to know this about the owner's present data. */
export interface Successor {
  /** This many nodes have it completely, and have not found it damaged. */
  readonly goodCopies: number;
  readonly wantedCopies: number;
  /** A guest has booted from it. The file of a volume needs no such test. */
  readonly isUsable: boolean;
  /** Only older sets have these volumes of a VM. */
  readonly missingVolumeIds?: readonly string[] | undefined;
}

/** The deletion of a VM or a volume can be undone for this long. */
export const TRASH_MS = 24 * 3_600_000;
/** Nothing can confirm the report of a node, so it must not make a record too large to store. */
export const MAXIMUM_FOUND_SETS_PER_NODE = 16;
/** The first older sets have proved good, and the last ones have the newest data. */
export const KEPT_AT_EACH_END = 4;

/** Returns whether the set has expired. A clock can be wrong, so a comparison is not enough. */
export type HasExpired = (set: DiskSet) => boolean;

/** Marks the sets that their nodes may delete now. */
export function planDeletions(
  sets: readonly DiskSet[],
  successor: Successor,
  nowMs: number,
  hasExpired: HasExpired,
): readonly DiskSet[] {
  const hasProvedGood = successor.isUsable && successor.goodCopies >= successor.wantedCopies;
  const surplus = sets.filter(({ state }) => state === "older").slice(KEPT_AT_EACH_END, -KEPT_AT_EACH_END);

  function whyDeleted(set: DiskSet): string | undefined {
    if (set.state === "obsolete" || set.state === "receiving") return undefined;
    if (set.state === "abandoned") return "it never became complete";
    const isReplaced = !set.volumeIds.some((id) => successor.missingVolumeIds?.includes(id));
    if (isReplaced && set.state === "older" && hasProvedGood) return "its successor has proved good";
    if (hasExpired(set)) return "it has expired";
    return isReplaced && surplus.includes(set) ? "its owner has too many older sets" : undefined;
  }

  return changeDiskSets(sets, (set) => {
    const reason = whyDeleted(set);
    if (reason === undefined) return set;
    const isOutdated = set.state === "older" || set.state === "abandoned";
    assert(isOutdated || set.expiry !== undefined, `only a user gives up a ${set.state} disk set (${set.id})`);
    return enter(set, "obsolete", { reason, timeMs: nowMs });
  });
}

/**
 * Gives the sets the expiry of their deleted owner. Found sets get none, because the user may not have known of them.
 * @param expiry is undefined if the owner is restored
 */
export function expireWithOwner(sets: readonly DiskSet[], expiry: TrashExpiry | undefined): readonly DiskSet[] {
  return sets.map((set) => (set.state === "found" || isPurged(set) ? set : { ...set, expiry }));
}

/** @param endTimeMs the time of its `TrashExpiry` */
export function periodInTrash(ownerId: string, endTimeMs: number): Period {
  return { subject: `the time of ${ownerId} in the trash`, startTimeMs: endTimeMs - TRASH_MS, durationMs: TRASH_MS };
}

export function isPurged({ expiry }: { readonly expiry?: TrashExpiry | undefined }): boolean {
  return expiry?.state === "purged";
}

/** A user gives the set up, whatever has run on it. */
export function purgeDiskSet(set: DiskSet): DiskSet {
  return { ...set, expiry: { state: "purged" }, hasRun: true };
}

export type Cause = Pick<DiskSet, "reason" | "timeMs">;

/** @throws BlixardError INTERNAL if the table does not allow the change */
export function enterDiskState(set: DiskSet, state: Exclude<DiskSetState, "obsolete">, cause: Cause): DiskSet {
  return enter(set, state, cause);
}

function enter(set: DiskSet, state: DiskSetState, { reason, timeMs }: Cause): DiskSet {
  const allowed: readonly DiskSetState[] = TRANSITIONS[set.state];
  assert(allowed.includes(state), `disk set ${set.id} cannot change from ${set.state} to ${state}`);
  return { ...set, state, reason, timeMs, hasData: set.hasData || state === "current" };
}

/** The set gets no more writes. */
export function retireDiskSet(set: DiskSet, cause: Cause): DiskSet {
  return isLive(set) ? enter(set, set.state === "current" ? "older" : "abandoned", cause) : set;
}

/** Call this before you retire a set that may have become complete without the store's knowledge, so that it is kept. */
export function assumeComplete(set: DiskSet, cause: Cause): DiskSet {
  return set.state === "receiving" ? enter(set, "current", cause) : set;
}

/** Applies a change to each set, and moves those with a new state to the end. */
export function changeDiskSets(sets: readonly DiskSet[], change: (set: DiskSet) => DiskSet): readonly DiskSet[] {
  const next = sets.map(change);
  const isNew = (set: DiskSet, index: number): boolean => set.state !== sets[index]?.state;
  return [...next.filter((set, index) => !isNew(set, index)), ...next.filter(isNew)];
}

/** It has the present data, or is getting it. An owner has at most one such set on each node. */
export function isLive({ state }: DiskSet): boolean {
  return state === "current" || state === "receiving";
}

/** A user can go back to it. */
export function isRestorable({ state, expiry }: DiskSet): boolean {
  return (state === "older" || state === "differing" || state === "found") && !isPurged({ expiry });
}

/** This file of a volume was still being made when it became older, and its node has not said yet whether it has it. */
export function isUnconfirmedFile({ state, hasData }: DiskSet): boolean {
  return state === "older" && !hasData;
}

/** A user can go back to this file of a volume. */
export function isRestorableFile(file: DiskSet): boolean {
  return isRestorable(file) && !isUnconfirmedFile(file);
}

export function newDiskSet(
  fields: Cause & Pick<DiskSet, "id" | "nodeId" | "ownerId"> & { readonly state: "receiving" | "current" | "found" },
): DiskSet {
  return { ...fields, hasData: false, hasRun: fields.state === "current", volumeIds: [] };
}

/** One of the parts must be the time, because a store that was recovered repeats its counters. */
export function newDiskSetId(...parts: readonly (string | number)[]): string {
  // This is FNV-1a. The model also runs in browsers, which have no synchronous hash.
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(parts.join(" "))) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  }
  return BigInt.asUintN(48, hash ^ (hash >> 16n))
    .toString(16)
    .padStart(12, "0");
}

export function isDiskSetId(text: string): boolean {
  return /^[0-9a-f]{12}$/.test(text);
}
