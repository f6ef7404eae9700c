/** Says in a plan from where each new port can be reached, so that nobody opens a database by accident. Pure. */
import { addedPowers, type Power } from "#model/access/host-access.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";

export function notesOfPorts(wanted: readonly Power[] = [], held: readonly Power[] = []): string[] {
  return addedPowers(wanted, held).flatMap(({ port }) => {
    if (port === undefined) return [];
    const { hostAddress, hostPort, protocol } = port;
    const isLoopback = hostAddress.startsWith("127.");
    if (hostPort === 0)
      return isLoopback
        ? []
        : `a port that its node chooses is open to all who reach ${hostAddress === ANY_ADDRESS ? "that node" : hostAddress}`;
    const subject = `port ${hostPort}/${protocol}`;
    if (isLoopback) return `${subject} is open only to programs on the nodes themselves, at ${hostAddress}`;
    return `${subject} is open to all who reach ${hostAddress === ANY_ADDRESS ? "any node" : hostAddress}`;
  });
}
