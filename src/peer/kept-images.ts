/** Asks another node which images it has. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { PeerConnections } from "./peer-connections.ts";

const TIMEOUT_MS = 2_000;

/** Their digests. @throws if it does not answer */
export async function readKeptImages(
  peers: PeerConnections,
  address: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const client = peers.client(MachineService, address);
  return (await client.listKeptImages({}, { signal, timeoutMs: TIMEOUT_MS })).digests;
}
