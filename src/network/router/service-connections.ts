/** Finds the connections that this node's guests have opened to a VM through a service. Only the client's node knows. */
import type { NetworkTools } from "../host/network-tools.ts";
import { parseConnections } from "../plan/plan-connections.ts";
import { OPEN_CONNECTION_SECONDS } from "../plan/plan-tunnels.ts";

/** While data is not acknowledged, the kernel gives an entry at most this long. */
const UNACKNOWLEDGED_SECONDS = 300;

/**
 * Counts the TCP connections that have carried a packet lately. The others rest in a pool, or their client was killed.
 * @throws BlixardError TOOL_FAILED
 */
export async function countServiceConnections(tools: NetworkTools, address: string, withinMs: number): Promise<number> {
  const filter = ["--proto", "tcp", "--state", "ESTABLISHED", "--reply-src", address];
  const all = parseConnections(await tools.run("conntrack", ["--dump", ...filter, "--output", "save"]));
  return all.filter(({ service, timeoutSeconds }) => {
    // Each packet renews the timeout of its entry.
    const renewedTo = timeoutSeconds > UNACKNOWLEDGED_SECONDS ? OPEN_CONNECTION_SECONDS : UNACKNOWLEDGED_SECONDS;
    return service.address !== address && renewedTo - timeoutSeconds <= Math.ceil(withinMs / 1000);
  }).length;
}
