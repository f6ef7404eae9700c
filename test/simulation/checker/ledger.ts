/**
 * What each persistent disk must contain, from the view of its user. It knows only what guests wrote and what users
 * asked for, and nothing about how the cluster keeps disks.
 *
 * Every write has its own number. A guest that opens a disk must find its last synced write or a later one, unless a
 * user has allowed something else.
 */
import { EMPTY, GARBAGE, type GuestDisk } from "#runtime/simulated/simulated-host.ts";

export interface LedgerDisk {
  /** The ID of a volume, or that of a VM with the name of its own disk. */
  readonly key: string;
  /** A restore can give a volume another name. */
  name: string;
  /** The VM that has opened it last. */
  vmId: string;
  /** Each of these VMs has opened it, most recently under this name. */
  readonly users: Map<string, string>;
  /** The next guest may find one of these: the last synced write, and those after it. */
  expected: Set<number>;
  /** It has had each of these contents. */
  readonly past: Set<number>;
  /** Its user has asked for these, so a guest may find their contents instead. */
  readonly permits: Set<Permit>;
  /** Its user does not want its content any more, so the cluster may delete it. */
  isGivenUp: boolean;
  /** A user has accepted that its present content may be lost. The next synced write ends this. */
  isAtRisk: boolean;
  /** This write and the later ones must stay on two machines, in some version. */
  protectedSince: number | undefined;
  /** A copy of it has changed in a way that no check of its file notices. */
  hasRotted: boolean;
}

export interface Permit {
  readonly accepts: (content: number) => boolean;
  /** It ends with the next synced write. Otherwise, its request can still have an effect. */
  isDone?: boolean;
  /** No guest has written since the request, so a sync does not end it. A guest that never boots syncs when it ends. */
  awaitsWrite?: boolean;
  /** The content that the disk has until then must be kept all the same. */
  readonly keepsData?: boolean;
  /** A guest has opened the disk since the request. */
  wasOpened?: boolean;
}

/** The contents that each disk of a VM may have had at one moment, by the disk's name. */
export type Moment = ReadonlyMap<string, { readonly disk: LedgerDisk; readonly contents: ReadonlySet<number> }>;

export interface Ledger {
  readonly disks: ReadonlyMap<string, LedgerDisk>;
  /** A fault has damaged a file in each disk set with one of these IDs. */
  readonly damagedSetIds: Set<string>;
  /** Each purged orphan's ID leads to its nodes. Its guest writes on until its node learns of the purge. */
  readonly purgedOrphans: Map<string, readonly string[]>;
  /** A disk that is not known yet is new and empty. */
  diskOf(vmId: string, disk: Pick<GuestDisk, "name" | "volumeId">): LedgerDisk;
  ownDisksOf(vmId: string): readonly LedgerDisk[];
  /** From now on, the disk's present content counts as a disk of its own, which no guest opens. */
  leaveBehind(disk: LedgerDisk): void;
  /** Returns the content of the next write. */
  nextWrite(): number;
}

const LEFT_BEHIND = " before change ";

export function createLedger(): Ledger {
  const disks = new Map<string, LedgerDisk>();
  let writes = 0;
  return {
    disks,
    damagedSetIds: new Set(),
    purgedOrphans: new Map(),
    diskOf(vmId, { name, volumeId }) {
      const disk = disks.getOrInsertComputed(volumeId || `${vmId}/${name}`, (key) => ({
        key,
        name,
        vmId,
        users: new Map(),
        expected: new Set([EMPTY]),
        past: new Set([EMPTY]),
        permits: new Set(),
        isGivenUp: false,
        isAtRisk: false,
        protectedSince: undefined,
        hasRotted: false,
      }));
      disk.name = name;
      return disk;
    },
    ownDisksOf: (vmId) => [...disks.values().filter(({ key }) => key.startsWith(`${vmId}/`))],
    leaveBehind(disk) {
      const key = `${disk.key}${LEFT_BEHIND}${disks.size}`;
      disks.set(key, { ...disk, key, expected: new Set(disk.expected), permits: new Set(), protectedSince: undefined });
    },
    nextWrite: () => ++writes,
  };
}

export function isVolume({ key }: LedgerDisk): boolean {
  return !key.includes("/");
}

export function isLeftBehind({ key }: LedgerDisk): boolean {
  return key.includes(LEFT_BEHIND);
}

/** A guest has found this content. Returns whether it may have. */
export function openDisk(ledger: Ledger, disk: LedgerDisk, content: number): boolean {
  for (const permit of disk.permits) permit.wasOpened = true;
  if (disk.expected.has(content)) return true;
  if (!disk.permits.values().some((permit) => permit.accepts(content))) return false;
  if (isWanted(disk)) ledger.leaveBehind(disk);
  // The guest may end before it writes, and then the content that it has replaced can return.
  disk.expected.add(content);
  disk.past.add(content);
  disk.isAtRisk = true;
  disk.protectedSince = undefined;
  return true;
}

/** Until a guest opens the disk, nobody knows whether a request for earlier content has had its effect. */
export function possibleContents({ expected, past, permits }: LedgerDisk): ReadonlySet<number> {
  return new Set([...expected, ...permits.values().flatMap(({ accepts }) => past.values().filter(accepts))]);
}

export function writeDisk(disk: LedgerDisk, content: number): void {
  disk.expected.add(content);
  disk.past.add(content);
  for (const permit of disk.permits) permit.awaitsWrite = false;
}

export function syncDisk(disk: LedgerDisk, content: number): void {
  disk.expected = new Set([content]);
  disk.isAtRisk = false;
  for (const permit of disk.permits) if (permit.isDone && !permit.awaitsWrite) disk.permits.delete(permit);
}

/** Whether the cluster must keep the disk's content. */
export function isWanted({ isGivenUp, isAtRisk, permits, expected }: LedgerDisk): boolean {
  return !isGivenUp && !isAtRisk && permits.values().every(({ keepsData }) => keepsData) && !expected.has(EMPTY);
}

export function describeContents(contents: Iterable<number>): string {
  return [...contents]
    .map((content) => ({ [EMPTY]: "nothing", [GARBAGE]: "garbage" })[content] ?? `write ${content}`)
    .join(" or ");
}
