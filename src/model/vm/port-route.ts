/**
 * Published ports work on every node. A port with a fixed number belongs to one VM of the cluster; nodes on which the
 * VM does not run forward it.
 */
import { isOnEveryMachine, type PublishedPort } from "./vm-network.ts";

/** Target of connections to a published port. */
export interface PortRoute {
  readonly vmId: string;
  readonly vmName: string;
  /** Increases with every placement of the VM. */
  readonly epoch: number;
  readonly nodeId: string;
  /** `host:port` of that node's API. */
  readonly nodeAddress: string;
  readonly hostAddress: string;
  readonly hostPort: number;
}

/**
 * Only TCP, and only addresses with the same meaning on every machine. So a port on loopback stays on loopback, and one
 * on a specific address stays on its machine.
 */
export function answersOnEveryNode({ hostAddress, hostPort, protocol }: PublishedPort): boolean {
  return protocol === "tcp" && hostPort !== 0 && isOnEveryMachine(hostAddress);
}
