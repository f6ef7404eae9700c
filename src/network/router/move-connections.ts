/** Moves the kernel's entries for the connections of a VM. See plan-connections.ts. */
import { gatewayOf, readRange } from "#model/address-range.ts";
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
  return all.filter((one) => addresses && canMove(one, addresses, gateway)).slice(0, MAXIMUM_CONNECTIONS);
}

export async function changeConnections(tools: NetworkTools, commands: readonly string[]): Promise<void> {
  await tools.load("conntrack", ["--load-file"], commands);
}
