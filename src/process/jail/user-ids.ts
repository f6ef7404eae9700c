/**
 * Gives out the user IDs of programs in the jail. No account has them: systemd's table (UIDS-GIDS) leaves 0x70000000 to
 * 0x7ffdffff to nobody. Each user has a group with the same number.
 *
 * The IDs are drawn at random and recorded. A hash of the VM's ID would need no record, but a caller can choose that
 * ID, and so share a user with another VM.
 */
import { randomInt } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import { join, relative, resolve } from "node:path";

export interface JailUser {
  readonly uid: number;
  readonly gid: number;
}

export const RANGE_SIZE = 2 ** 23;
const FIRST_ID = 0x70000000;

/** The first ID of each range. The egress guard recognizes `egressGroups` and `networkPrograms`. */
export const idRanges = {
  guests: FIRST_ID,
  relays: FIRST_ID + RANGE_SIZE,
  egressGroups: FIRST_ID + 2 * RANGE_SIZE,
  networkPrograms: FIRST_ID + 3 * RANGE_SIZE,
  converters: FIRST_ID + 4 * RANGE_SIZE,
  fixed: FIRST_ID + 5 * RANGE_SIZE,
} as const;
export type IdRange = keyof typeof idRanges;

/** Their files outlive the node's records, or other nodes share them. So these IDs never change. */
const FIXED_USERS = { etcd: 1, backups: 2, probes: 3, acme: 4, wireGuard: 5 } as const;

/**
 * These IDs are for a user namespace with only 65,536 IDs, as in many containers. 65534 is `nobody`, and the others are
 * unused.
 */
export const sharedIds: Readonly<Record<IdRange, number>> = {
  guests: 65_534,
  relays: 65_534,
  egressGroups: 65_533,
  networkPrograms: 65_533,
  // Files of this user in a container image would become root's, and many images use 65532.
  converters: 65_519,
  fixed: 65_531,
};
const CHECKER_ID = 65_518;

const MINIMUM_SWEEP_COUNT = 256;
/** The folder of a new owner may not exist yet, and that of an old one may be replaced at this moment. */
const GRACE_MS = 3_600_000;

export interface UserIds {
  /**
   * The user that belongs to a folder. No other folder has it, and it stays the same while the folder exists, also for
   * later daemons. @throws errors of the file system
   */
  userOf(folder: string): JailUser;
}

/** @param recordsDir has a link for each ID, to the folder that has it. Only one process may use it at a time */
export function openUserIds(range: IdRange, recordsDir: string, monotonicMs = () => performance.now()): UserIds {
  if (!hasAllIds()) return { userOf: () => userIn(range, 0) };
  const owners = new Map<string, { readonly index: number; askedAtMs: number }>();
  const taken = new Set<number>();
  let sweepCount = MINIMUM_SWEEP_COUNT;
  const recordOf = (index: number): string => join(recordsDir, String(idRanges[range] + index));

  function remember(folder: string, index: number): number {
    owners.set(folder, { index, askedAtMs: monotonicMs() });
    taken.add(index);
    return index;
  }

  function sweep(graceMs: number): void {
    for (const [folder, { index, askedAtMs }] of owners) {
      if (monotonicMs() - askedAtMs < graceMs || existsSync(folder)) continue;
      rmSync(recordOf(index), { force: true });
      owners.delete(folder);
      taken.delete(index);
    }
    sweepCount = Math.max(MINIMUM_SWEEP_COUNT, 2 * owners.size);
  }

  function giveOut(folder: string): number {
    if (owners.size >= sweepCount) sweep(GRACE_MS);
    const index = chooseIndex(taken);
    mkdirSync(recordsDir, { recursive: true, mode: 0o700 });
    symlinkSync(relative(recordsDir, folder), recordOf(index));
    return remember(folder, index);
  }

  for (const name of existsSync(recordsDir) ? readdirSync(recordsDir) : []) {
    const index = Number(name) - idRanges[range];
    if (index >= 0 && index < RANGE_SIZE) remember(resolve(recordsDir, readlinkSync(recordOf(index))), index);
  }
  sweep(0);

  return {
    userOf(path) {
      const folder = resolve(path);
      const known = owners.get(folder);
      return userIn(range, known === undefined ? giveOut(folder) : remember(folder, known.index));
    },
  };
}

const borrowed = new Set<number>();

/** A user for work that ends with this process, and leaves no files. Nobody else has it until it is disposed of. */
export function borrowUser(range: IdRange): JailUser & Disposable {
  const index = chooseIndex(borrowed);
  borrowed.add(index);
  return { ...userIn(range, index), [Symbol.dispose]: () => void borrowed.delete(index) };
}

/** At random, so that several nodes on one machine hardly ever choose the same one. */
function chooseIndex(taken: ReadonlySet<number>): number {
  let index = randomInt(RANGE_SIZE);
  while (taken.has(index)) index = (index + 1) % RANGE_SIZE;
  return index;
}

export function fixedUser(name: keyof typeof FIXED_USERS): JailUser {
  return userIn("fixed", FIXED_USERS[name]);
}

/** The user in another range that belongs to the same owner. */
export function companionOf({ uid }: JailUser, range: IdRange): JailUser {
  return userIn(range, uid % RANGE_SIZE);
}

/** A firewall rule tells the checker from the proxy by its user, so it has its own even where IDs are scarce. */
export function checkerUsers(networkPrograms: UserIds): UserIds {
  return hasAllIds() ? networkPrograms : { userOf: () => ({ uid: CHECKER_ID, gid: CHECKER_ID }) };
}

function userIn(range: IdRange, index: number): JailUser {
  const uid = hasAllIds() ? idRanges[range] + index : sharedIds[range];
  return { uid, gid: uid };
}

let coversRanges: boolean | undefined;

/** False: all programs of one kind share a user. */
export function hasAllIds(): boolean {
  return (coversRanges ??= coversIds(readFileSync("/proc/self/uid_map", "utf8")));
}

/** @param uidMap each line has the first ID inside the user namespace, the first one outside, and their number */
export function coversIds(uidMap: string): boolean {
  return uidMap.split("\n").some((line) => {
    const [first = Number.NaN, , count = 0] = line.trim().split(/\s+/).map(Number);
    return first <= FIRST_ID && first + count >= idRanges.fixed + RANGE_SIZE;
  });
}
