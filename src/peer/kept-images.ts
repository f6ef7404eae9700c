/** Asks another node which images it has. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { PeerConnections } from "./peer-connections.ts";

const TIMEOUT_MS = 2_000;

/** Their digests. Undefined if the node is of a version without this call. @throws if it does not answer */
export async function readKeptImages(
  peers: PeerConnections,
  address: string,
  signal: AbortSignal,
): Promise<readonly string[] | undefined> {
  try {
    const client = peers.client(MachineService, address);
    return (await client.listKeptImages({}, { signal, timeoutMs: TIMEOUT_MS })).digests;
  } catch (error) {
    if (fromRpcError(error).code === "UNIMPLEMENTED") return undefined;
    throw error;
  }
}
