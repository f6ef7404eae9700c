/** Bounds the processes and threads of a user of the jail, so that one program cannot use up those of the host. */
import { readOrEmptySync } from "../read-file.ts";
import { hasAllIds, idRanges, type JailUser } from "./user-ids.ts";

/** QEMU needs the most: a thread for each vCPU and each queue of its tap, and up to 128 for its disks. */
export const MAXIMUM_PER_OWN_USER = 1_024;
/** All backup workers of a host share their user. */
export const MAXIMUM_PER_FIXED_USER = 4_096;

/** Returns options of prlimit(1). The kernel counts by user, so there is no limit where all guests share one. */
export function planProcessLimit(user: JailUser | undefined): readonly string[] {
  if (user === undefined || !hasAllIds()) return [];
  const maximum = user.uid >= idRanges.fixed ? MAXIMUM_PER_FIXED_USER : MAXIMUM_PER_OWN_USER;
  return [`--nproc=${Math.min(maximum, readOwnLimit())}`];
}

/** The node's unit may not raise it. */
function readOwnLimit(): number {
  return Number(/^Max processes +\S+ +(\d+)/m.exec(readOrEmptySync("/proc/self/limits"))?.[1] ?? Infinity);
}
