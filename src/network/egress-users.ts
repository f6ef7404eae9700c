/** Users and groups of the programs that open connections for guests, or read what they send. The egress guard recognizes them. */
import { readFileSync } from "node:fs";
import type { UnprivilegedUser } from "#process/drop-rights.ts";
import { vmDigest } from "#process/vm-digest.ts";

const UID_BITS = 24;
// It follows the range of guests (runtime/qemu/host/confinement.ts).
const FIRST_UID = 0x71000000;
const LAST_UID = FIRST_UID + 2 ** UID_BITS - 1;
// For user namespaces with only 65,536 IDs. It is unused in systemd's table. The user nobody may run other programs.
const SHARED_UID = 65533;

/** Elements of an nftables set. Users and groups have the same numbers. */
export const EGRESS_IDS = `${SHARED_UID}, ${FIRST_UID}-${LAST_UID}`;

/** @param owner the ID of a VM, or another text that identifies the program */
export function egressUserOf(owner: string): UnprivilegedUser {
  const hasRange = readFileSync("/proc/self/uid_map", "utf8")
    .split("\n")
    .map((line) => line.trim().split(/\s+/).map(Number))
    .some(([first = Number.NaN, , count = 0]) => first <= FIRST_UID && first + count > LAST_UID);
  const uid = hasRange ? FIRST_UID + vmDigest(owner).readUIntBE(0, UID_BITS / 8) : SHARED_UID;
  return { uid, gid: uid };
}
