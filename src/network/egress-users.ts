/** Users and groups of the programs that open connections for guests, or read what they send. Firewall rules recognize them. */
import { companionOf, idRanges, type JailUser, RANGE_SIZE, sharedIds } from "#process/jail/user-ids.ts";

/** Elements of an nftables set. Users and groups have the same numbers. */
export const EGRESS_IDS = [
  ...new Set([sharedIds.egressGroups, sharedIds.networkPrograms]),
  `${idRanges.egressGroups}-${idRanges.networkPrograms + RANGE_SIZE - 1}`,
].join(", ");

/** Those of them that the programs of networks have. */
export const NETWORK_PROGRAM_IDS = `${sharedIds.networkPrograms}, ${idRanges.networkPrograms}-${idRanges.networkPrograms + RANGE_SIZE - 1}`;

/** The group of a QEMU whose user network has egress. */
export function egressGroupOf(guest: JailUser): number {
  return companionOf(guest, "egressGroups").gid;
}
