/** Control loops run on the leader alone: this asks it for them. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { ControlLoop } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { PeerConnections } from "./peer-connections.ts";

const TIMEOUT_MS = 2_000;

/** None when the leader does not answer. */
export async function readLeaderLoops(
  peers: PeerConnections,
  address: string | undefined,
  signal: AbortSignal,
): Promise<readonly ControlLoop[]> {
  if (address === undefined) return [];
  try {
    const client = peers.client(MachineService, address);
    return (await client.listControlLoops({}, { signal, timeoutMs: TIMEOUT_MS })).controlLoops;
  } catch {
    return [];
  }
}
