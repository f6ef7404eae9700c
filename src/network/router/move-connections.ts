/** Moves the kernel's entries for the connections of a VM. See plan-connections.ts. */
import { gatewayOf, readRange } from "#model/address-range.ts";
import { isInRange } from "#model/network/plan-address.ts";
import type { NetworkTools } from "../host/network-tools.ts";
import { canMove, type Connection, MAXIMUM_CONNECTIONS, parseConnections } from "../plan/plan-connections.ts";

/** @param end which end of the connections the address is */
export async function listConnections(
  tools: NetworkTools,
  range: string,
  address: string,
  end: "client" | "server",
): Promise<readonly Connection[]> {
  const filter = end === "client" ? "--orig-src" : "--reply-src";
  const all = parseConnections(await tools.run("conntrack", ["--dump", filter, address, "--output", "save"]));
  const addresses = readRange(range);
  const gateway = gatewayOf(range);
  // A client of a published address has used the address of the node that it leaves.
  const isBound = ({ service }: Connection): boolean => end === "client" && !isInRange(range, service.address);
  return all
    .filter((one) => addresses && canMove(one, addresses, gateway) && !isBound(one))
    .slice(0, MAXIMUM_CONNECTIONS);
}

export async function changeConnections(tools: NetworkTools, commands: readonly string[]): Promise<void> {
  await tools.load("conntrack", ["--load-file"], commands);
}
