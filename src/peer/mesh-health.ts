/**
 * Monitors the connections to other nodes: whether they respond, how fast, and the difference of their clocks. After
 * one missed response, a peer is suspect; after three, it is down.
 */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import type { NodeLink } from "#model/cluster/node-link.ts";
import type { PeerConnections } from "./peer-connections.ts";

export interface MeshHealthOptions {
  readonly peers: Pick<PeerConnections, "client">;
  /** `host:port` of the other nodes' API. */
  readonly addresses: () => readonly string[];
  readonly clock: Clock;
}

export interface PeerHealth {
  readonly state: "connected" | "connecting" | "suspect" | "down";
  /** Time of the last response. Undefined: it has never responded. */
  readonly answer: NodeLink | undefined;
}

export interface MeshHealth {
  /** Pings every peer once. */
  check(signal: AbortSignal): Promise<readonly PeerHealth[]>;
  /** The links to peers that responded to the last ping. */
  readonly links: readonly NodeLink[];
}

const TIMEOUT_MS = 2_000;
const CONCURRENT_CALLS = 16;
const MISSES_UNTIL_DOWN = 3;

export function createMeshHealth({ peers, addresses, clock }: MeshHealthOptions): MeshHealth {
  const known = new Map<string, { misses: number; answer: NodeLink | undefined }>();

  async function ask(address: string, signal: AbortSignal): Promise<NodeLink> {
    const sentMs = clock.monotonicMs();
    const client = peers.client(MachineService, address);
    const { nodeId, unixTimeMs } = await client.ping({}, { signal, timeoutMs: TIMEOUT_MS });
    const roundTripMs = clock.monotonicMs() - sentMs;
    return { nodeId, roundTripMs, clockOffsetMs: unixTimeMs + roundTripMs / 2 - clock.now() };
  }

  async function check(signal: AbortSignal): Promise<readonly PeerHealth[]> {
    const present = new Set(addresses());
    for (const address of known.keys()) if (!present.has(address)) known.delete(address);
    await forEachConcurrently(present, CONCURRENT_CALLS, async (address) => {
      const peer = known.getOrInsertComputed(address, () => ({ misses: 0, answer: undefined }));
      try {
        peer.answer = await ask(address, signal);
        peer.misses = 0;
      } catch {
        peer.misses++;
      }
    });
    return [...known.values()].map(({ misses, answer }) => ({ state: stateOf(misses, answer), answer }));
  }

  return {
    check,
    get links() {
      return [...known.values()].flatMap(({ misses, answer }) => (misses > 0 || answer === undefined ? [] : [answer]));
    },
  };
}

function stateOf(misses: number, answer: NodeLink | undefined): PeerHealth["state"] {
  if (misses === 0) return "connected";
  if (misses >= MISSES_UNTIL_DOWN) return "down";
  return answer === undefined ? "connecting" : "suspect";
}
