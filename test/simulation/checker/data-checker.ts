/**
 * Checks the promises about guests and their data, at every event of every host:
 *
 * - No VM runs twice, and no volume has two writers.
 * - A guest finds every write that was confirmed to an earlier one.
 * - The cluster never deletes the last copy of such a write.
 * - If the store says that a copy is complete, it has every confirmed write.
 * - Data that was on two machines stays on two, in some version, until a fault or its user changes that.
 */
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { EMPTY, GARBAGE, type GuestDisk, type HostEvent } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { followDeletionOrders } from "./deletion-orders.ts";
import { whenVisible } from "./late-guests.ts";
import {
  describeContents,
  isVolume,
  isWanted,
  type Ledger,
  type LedgerDisk,
  openDisk,
  type Permit,
  syncDisk,
  writeDisk,
} from "./ledger.ts";

export interface DataChecker {
  /** Call this before a fault. A restore can change what a disk must contain without any event of a host. */
  countCopies(): void;
  /** Call this after a fault has destroyed data, which is not the cluster's doing. */
  acceptDamage(): void;
  /** A fault has damaged the copy of this disk. `acceptDamage` misses that if older disks there have the same content. */
  markDamaged(disk: LedgerDisk): void;
  /** Whether a fault has destroyed a copy of its content, and no later write has reached a complete copy. */
  isDamaged(disk: LedgerDisk): boolean;
  /** Call this when the time has passed for which the trash keeps things. */
  letTrashExpire(): void;
  mayHaveExpired(disk: LedgerDisk): boolean;
  checkGuests(): void;
}

/** How many machines have a disk's present content, and how many have a protected version of it. */
interface Holders {
  readonly present: number;
  readonly protected: number;
  /** One machine can have several files with a protected version. */
  readonly protectedFiles: number;
}

/** Its user has agreed to an empty disk in its place. */
export const REPLACEABLE: Permit = { accepts: (content) => content === EMPTY };

export function checkData(cluster: SimulatedCluster, ledger: Ledger): DataChecker {
  const { history } = cluster;
  /** Each has the last write before its damage. */
  const damaged = new Map<LedgerDisk, number>();
  const orders = followDeletionOrders(cluster);
  let holders = new Map<LedgerDisk, Holders>();
  let hasDayPassed = false;
  const mayHaveExpired = (disk: LedgerDisk): boolean => hasDayPassed && copiesWanted(cluster, disk) === 0;
  const markDamaged = (disk: LedgerDisk): void => void damaged.set(disk, Math.max(...disk.past));

  function checkEvent(machine: SimulatedMachine, event: HostEvent): void {
    if (event.kind === "misused") return history.violate(`${machine.id}: ${event.message}`, machine.id);
    if (event.kind === "erased") return checkErasure(machine, event.what);
    if (!("disks" in event)) return;
    const disks = event.disks.filter(({ isPersistent }) => isPersistent);
    const contents = disks.map(({ name, content }) => `${name}=${content}`).join(" ");
    const what = event.kind === "disks_opened" ? `opens (${event.how})` : event.kind;
    history.record(
      event.kind === "disks_opened" ? "state" : "detail",
      `guest ${event.vmId} on ${machine.id} ${what} ${contents}`,
    );
    for (const disk of disks) {
      const known = ledger.diskOf(event.vmId, disk);
      // A recovered store may take the damaged file for the only one. `checkErasure` still guards the good one.
      known.hasRotted ||= disk.content === GARBAGE && cluster.wasRecovered && damaged.has(known);
      if (event.kind === "disks_opened") checkOpening(cluster, ledger, known, event, disk);
      else if (event.kind === "written") writeDisk(known, disk.content);
      else syncDisk(known, disk.content);
      known.isAtRisk ||= ledger.purgedOrphans.get(event.vmId)?.includes(machine.id) === true;
    }
    if (event.kind === "synced") checkCopy(machine, event.vmId, disks);
    else checkGuests(cluster);
    holders = countHolders(cluster, ledger);
  }

  function checkCopy(machine: SimulatedMachine, vmId: string, disks: readonly GuestDisk[]): void {
    const placement = cluster.view().placements.get(vmId)?.value;
    const copy = cluster.machines.find(({ id }) => id === completeDiskCopy(placement)?.toNodeId);
    if (placement?.nodeId !== machine.id || copy === undefined || copy.power === "destroyed") return;
    const stored = contentsOf(copy);
    for (const disk of disks) {
      const known = ledger.diskOf(vmId, disk);
      if (stored.has(disk.content) && disk.content > (damaged.get(known) ?? Infinity)) damaged.delete(known);
      // A write leaves a rotted disk rotted, and its copy with it. A backup can bring such a disk to another VM.
      const isRotted = disk.content === GARBAGE || (known.hasRotted && !contentsOf(machine).has(disk.content));
      if (stored.has(disk.content)) known.protectedSince = disk.content;
      else if (!damaged.has(known) && !isRotted && copiesWanted(cluster, known) > 0) {
        const message = `write ${disk.content} to ${known.key} is confirmed, but the complete copy on ${copy.id} lacks it`;
        history.violate(message, vmId);
      }
    }
  }

  /** The cluster may rely on a copy whose damage it has not noticed yet. */
  function isProtected(disk: LedgerDisk): boolean {
    return disk.protectedSince !== undefined && !damaged.has(disk) && copiesWanted(cluster, disk) > 1;
  }

  function checkErasure(machine: SimulatedMachine, what: string): void {
    history.record("state", `${machine.id} erases ${what}`);
    const before = holders;
    holders = countHolders(cluster, ledger);
    for (const [disk, now] of holders) {
      const earlier = before.get(disk);
      // It stays deleted, even if a recovered store brings its record back.
      if (mayHaveExpired(disk) && now.present === 0) disk.isGivenUp = true;
      if (earlier === undefined || !isWanted(disk) || mayHaveExpired(disk)) continue;
      if (damaged.has(disk) && isUnfinishedCopy(cluster, disk, machine.id, what)) continue;
      if (hasLostSuccessor(cluster, disk, orders.successorsOf(disk.key, machine.id, what))) continue;
      const last = `${describeContents(disk.expected)} to ${disk.key}`;
      if (earlier.present > 0 && now.present === 0)
        history.violate(`${machine.id} has erased the last copy of ${last}`, disk.key, disk.vmId);
      else if (earlier.protected > 1 && now.protected < 2 && isProtected(disk))
        history.violate(
          `${machine.id} has erased the second copy of ${disk.key} before it had a successor`,
          disk.key,
          disk.vmId,
        );
    }
  }

  /** The second copy of a volume that wants only one may be about to go, even if its user asks for two a moment later. */
  function endProtections(): void {
    for (const { metadata, spec } of cluster.view().objects(volumeKind)) {
      const disk = ledger.disks.get(metadata.id);
      if (disk !== undefined && spec.copies === 1) disk.protectedSince = undefined;
    }
  }

  cluster.observers.add({ onHostEvent: whenVisible(cluster, checkEvent), onStoreChanged: endProtections });
  return {
    countCopies: () => void (holders = countHolders(cluster, ledger)),
    acceptDamage() {
      const before = holders;
      holders = countHolders(cluster, ledger);
      for (const [disk, now] of holders) {
        const earlier = before.get(disk) ?? now;
        if (now.present < earlier.present) markDamaged(disk);
        // The fault may have destroyed an older version, which was the second copy, or the successor of that version.
        if (now.protectedFiles < earlier.protectedFiles) disk.protectedSince = undefined;
      }
    },
    markDamaged,
    isDamaged: (disk) => damaged.has(disk),
    letTrashExpire: () => void (hasDayPassed = true),
    mayHaveExpired,
    checkGuests: () => checkGuests(cluster),
  };
}

function checkOpening(
  cluster: SimulatedCluster,
  ledger: Ledger,
  known: LedgerDisk,
  { vmId, how }: Extract<HostEvent, { kind: "disks_opened" }>,
  { name, content }: GuestDisk,
): void {
  known.vmId = vmId;
  known.users.set(vmId, name);
  if (content === GARBAGE && known.hasRotted) {
    // A guest that boots does not become ready. One that runs already hides the damage from the cluster.
    known.isAtRisk ||= how !== "boot";
  } else if (!openDisk(ledger, known, content)) {
    const found = describeContents([content]);
    const message = `VM ${vmId} finds ${found} on ${known.key}, instead of ${describeContents(known.expected)}`;
    cluster.history.violate(message, vmId, known.key);
  }
}

export function checkGuests({ machines, history, wasRecovered, hasForgottenMove }: SimulatedCluster): void {
  const users = new Map<string, string>();
  for (const { id, host } of machines) {
    for (const { vmId, state, disks, isNetworkHeld } of host.guests.values()) {
      if (state === "halted" || state === "arriving" || isNetworkHeld) continue;
      // A recovered store may not know where a guest or a volume is. The audit checks that none is left over.
      if (hasForgottenMove(vmId)) continue;
      for (const used of [vmId, ...(wasRecovered ? [] : disks.flatMap(({ volumeId }) => volumeId ?? []))]) {
        const other = users.get(used);
        const what = used === vmId ? `VM ${vmId} runs` : `volume ${used} has a writer`;
        if (other !== undefined) history.violate(`${what} on ${other} and on ${id}`, used, vmId);
        users.set(used, id);
      }
    }
  }
}

/**
 * A simulated disk is one number, so a copy that has got the last write looks complete before it is. A copy that is being
 * filled also has the content of each snapshot for a moment. The copy of a volume that a VM is getting counts only when
 * the attach is complete.
 */
function isUnfinishedCopy(cluster: SimulatedCluster, { vmId }: LedgerDisk, nodeId: string, path: string): boolean {
  const sets = cluster.view().placements.get(vmId)?.value.diskSets ?? [];
  const hasFile = (set: DiskSet): boolean =>
    path.includes(set.id) || (set.state === "receiving" && set.nodeId === nodeId && path.startsWith(`vms/${vmId}/`));
  return path.endsWith(".arriving") || sets.some((set) => hasFile(set) && !set.hasData && !set.hasRun);
}

/** The disk had all its copies when the deletion was ordered, and a machine with one of them was destroyed since. */
function hasLostSuccessor(cluster: SimulatedCluster, disk: LedgerDisk, successors: readonly string[]): boolean {
  const isDestroyed = cluster.machines.some(({ id, power }) => power === "destroyed" && successors.includes(id));
  return isDestroyed && new Set(successors).size >= copiesWanted(cluster, disk);
}

function contentsOf({ host }: SimulatedMachine): ReadonlySet<number> {
  return new Set(host.storedDisks().map(({ content }) => content));
}

function countHolders({ machines }: SimulatedCluster, ledger: Ledger): Map<LedgerDisk, Holders> {
  const stored = machines.filter(({ power }) => power !== "destroyed").map(({ host }) => host.storedDisks());
  const holders = new Map<LedgerDisk, Holders>();
  for (const disk of ledger.disks.values()) {
    const { expected, past, protectedSince = Infinity } = disk;
    // A VM that was restored from a backup has the same content, but is no copy.
    const folder = isVolume(disk) ? "" : `vms/${disk.vmId}`;
    const found = { present: 0, protected: 0, protectedFiles: 0 };
    for (const files of stored) {
      const own = files.filter(({ path }) => path.startsWith(folder));
      const versions = own.filter(({ content }) => content >= protectedSince && past.has(content)).length;
      if (own.some(({ content }) => expected.has(content))) found.present++;
      if (versions > 0) found.protected++;
      found.protectedFiles += versions;
    }
    holders.set(disk, found);
  }
  return holders;
}

/** 0: its user has deleted it, and only the trash keeps it. */
function copiesWanted(cluster: SimulatedCluster, disk: LedgerDisk): number {
  const view = cluster.view();
  if (isVolume(disk)) {
    const volume = view.objectById(volumeKind, disk.key);
    return volume === undefined || dataOf(volume).deletion !== undefined ? 0 : volume.spec.copies;
  }
  const intent = view.intents.get(disk.vmId)?.value;
  if (intent === undefined || isBeingDeleted(intent)) return 0;
  // A disk that a recovered store has forgotten must be kept, but gets no copy.
  const isKnown = disk.name === "root" || intent.spec.disks.some(({ name }) => name === disk.name);
  return isKnown ? intent.spec.diskCopies : 1;
}
