/** Moves the kernel's entries for the connections of a VM. See plan-connections.ts. */
import { toBlixardError } from "#base/errors.ts";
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

const ENTRY_IS_GONE = "such conntrack doesn't exist";
/** Each attempt deletes some entries. Thousands that expire every second need a few dozen. */
const MAXIMUM_ATTEMPTS = 500;

/**
 * To delete entries, conntrack lists them first. If one expires meanwhile, it gives up, and skips all later commands.
 * @param commands deletions come before additions
 */
export async function changeConnections(tools: NetworkTools, commands: readonly string[]): Promise<void> {
  const load = (lines: readonly string[]): Promise<void> => tools.load("conntrack", ["--load-file"], lines);
  if (await completes(load(commands))) return;
  const { deletions = [], additions = [] } = Object.groupBy(commands, (line) =>
    line.startsWith("-D ") ? "deletions" : "additions",
  );
  for (let attempt = 1; attempt < MAXIMUM_ATTEMPTS; attempt++)
    if (await completes(load(deletions))) return load(additions);
  return load(commands);
}

async function completes(loading: Promise<void>): Promise<boolean> {
  try {
    await loading;
    return true;
  } catch (error) {
    if (toBlixardError(error).message.includes(ENTRY_IS_GONE)) return false;
    throw error;
  }
}
