/**
 * Makes a router look like QEMU's user network. Guests have that one's addresses in their settings, and a saved guest may
 * continue in either. Pure.
 *
 * cloud-init writes the addresses only at the first boot, so they stay even if a guest must reach machines in that
 * range. The gateway answers ARP for these machines, and only four addresses stay hidden.
 */
import type { PrivateNetwork } from "#model/network/network.ts";
import { takenUserAddresses, userNetworkAddresses } from "#model/vm/vm-network.ts";

/** QEMU's gateway has it. So the ARP cache of a guest that comes from there stays valid. */
export const USER_GATEWAY_MAC_ADDRESS = "52:55:0a:00:02:02";

/** Returns the ranges and addresses to which a guest's packets stay in the network. All others lead to the outside. */
export function insideOf({ isUserNetwork, range }: PrivateNetwork): readonly string[] {
  return isUserNetwork === true ? takenUserAddresses : [range];
}

/** Returns the other addresses at which the network's gateway answers. */
export function gatewayAliasesOf({ isUserNetwork }: PrivateNetwork): readonly string[] {
  return isUserNetwork === true ? [userNetworkAddresses.gateway, userNetworkAddresses.nameServer] : [];
}
