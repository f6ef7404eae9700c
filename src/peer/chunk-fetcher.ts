/**
 * Downloads chunks of images from other nodes. Each chunk starts with a different node, to share the load, and tries
 * the next one if a node does not have it, does not respond, or sends wrong data.
 */
import { hash } from "node:crypto";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { imageFetchFailures, imageFetchIo } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, type ErrorCode, withContext } from "#base/errors.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { PeerConnections } from "./peer-connections.ts";

export interface ChunkFetcherOptions {
  readonly peers: PeerConnections;
  /** `host:port` of nodes that may have the image. */
  readonly holders: () => readonly string[];
  /** Nodes that are asked only after those. Default: none. */
  readonly formerHolders?: () => readonly string[];
  readonly clock: Pick<Clock, "delay">;
  readonly telemetry: Telemetry;
}

const TIMEOUT_MS = 30_000;
/** All nodes are asked again, because one may be starting or still copying a new image. */
const ROUNDS = 15;
const PAUSE_MS = 1_000;

/**
 * @throws BlixardError IMAGE_CORRUPT if no node has the intact chunk, NODE_UNREACHABLE if one that
 * may have it does not answer; the reason of `signal`
 */
export function createChunkFetcher(options: ChunkFetcherOptions) {
  const { peers, holders, formerHolders = () => [], clock, telemetry } = options;
  const received = telemetry.metrics.bind(imageFetchIo, {});
  const failed = (code: ErrorCode): void => telemetry.metrics.bind(imageFetchFailures, { "error.type": code }).add(1);

  async function fetchFrom(address: string, sha256: string, signal: AbortSignal): Promise<Uint8Array> {
    const client = peers.client(MachineService, address);
    const { data } = await client.readChunk({ sha256 }, { signal, timeoutMs: TIMEOUT_MS });
    if (hash("sha256", data) === sha256) return data;
    throw new BlixardError("IMAGE_CORRUPT", `${address} sent data that does not match ${sha256}`);
  }

  /** The chunk, or why no node could provide it. */
  async function askAll(sha256: string, signal: AbortSignal): Promise<Uint8Array | readonly BlixardError[]> {
    const addresses = holders();
    const first = addresses.length === 0 ? 0 : Number.parseInt(sha256.slice(0, 8), 16) % addresses.length;
    const failures: BlixardError[] = [];
    for (const address of [...addresses.slice(first), ...addresses.slice(0, first), ...formerHolders()]) {
      try {
        const data = await fetchFrom(address, sha256, signal);
        received.add(data.length);
        return data;
      } catch (error) {
        signal.throwIfAborted();
        const failure = fromRpcError(error);
        failed(failure.code);
        failures.push(withContext(failure, `${address}: ${failure.message}`));
      }
    }
    return failures;
  }

  return async (sha256: string, signal: AbortSignal): Promise<Uint8Array> => {
    for (let round = 1; ; round++) {
      const answer = await askAll(sha256, signal);
      if (answer instanceof Uint8Array) return answer;
      if (answer.length === 0 || round === ROUNDS) throw explainMissing(sha256, answer);
      await clock.delay(PAUSE_MS, signal);
    }
  };
}

function explainMissing(sha256: string, failures: readonly BlixardError[]): BlixardError {
  const cause = new Error(failures.map(({ message }) => message).join("; ") || "there is no other node");
  if (failures.some(({ code }) => code === "NODE_UNREACHABLE" || code === "DEADLINE_EXCEEDED")) {
    return new BlixardError("NODE_UNREACHABLE", "a node that may have the image does not answer in time", {
      cause,
      hint: "`blixard node list` shows whether it is slow or lost. If it will not return, import the same files again.",
    });
  }
  return new BlixardError("IMAGE_CORRUPT", `no node has chunk ${sha256} of the image`, {
    cause,
    hint: "Bring back the node that it was imported on, or import the same files again.",
  });
}
