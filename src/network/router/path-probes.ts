/**
 * Sends a small and a full packet through the tunnel to other nodes, round after round. Their kernels return them, so
 * a path also counts as good while the other daemon restarts.
 */
import { Socket } from "node:dgram";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { fitMtu, overheadOf } from "#model/network/mtu.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import type { PathReport } from "../network-plane.ts";
import type { Neighbor } from "../plan/neighbors.ts";
import type { NetworkView } from "../plan/network-state.ts";
import { PROBE_PORT } from "../plan/plan-filter.ts";

export interface PathProbes {
  /** Resolves when answers have had `waitMs`. @throws BlixardError TOOL_FAILED; the signal's reason */
  round(targets: readonly Neighbor[], waitMs: number, signal: AbortSignal): Promise<readonly PathAnswer[]>;
  close(): Promise<void>;
}

export interface PathAnswer {
  readonly target: Neighbor;
  /** The best that came back. */
  readonly state: PathReport["state"];
}

/** So many rounds in a row must fail. One lost packet means nothing. */
export const ROUNDS_FOR_VERDICT = 3;

const SMALL = Buffer.alloc(8);
/** Those of IP and UDP. */
const HEADER_BYTES = 28;
/** More answers at once would not fit into the socket's buffer. */
const BATCH = { size: 16, pauseMs: 20 };

export function createPathProbes(
  namespacePath: string,
  view: () => NetworkView,
  search: FindToolOptions,
  clock: Clock,
): PathProbes {
  let opening: Promise<Socket> | undefined;
  /** Each round in progress has a map with the largest answer by address. */
  const rounds = new Set<Map<string, number>>();

  async function open(): Promise<Socket> {
    try {
      const socket = await openSocketIn(namespacePath, search);
      return socket
        .on("error", () => undefined)
        .on("message", ({ length }, { address }) => {
          for (const sizes of rounds) sizes.set(address, Math.max(length, sizes.get(address) ?? 0));
        });
    } catch (error) {
      opening = undefined;
      throw error;
    }
  }

  return {
    async round(targets, waitMs, signal) {
      const socket = targets.length === 0 ? undefined : await (opening ??= open());
      const full = Buffer.alloc(fitMtu(view().network, view().neighbors.values()) - HEADER_BYTES);
      const sizes = new Map<string, number>();
      rounds.add(sizes);
      try {
        for (const [index, { innerAddress }] of targets.entries()) {
          signal.throwIfAborted();
          for (const packet of [SMALL, full]) socket?.send(packet, PROBE_PORT, innerAddress, () => undefined);
          if ((index + 1) % BATCH.size === 0) await clock.delay(BATCH.pauseMs, signal);
        }
        await clock.delay(waitMs, signal);
        signal.throwIfAborted();
      } finally {
        rounds.delete(sizes);
      }
      return targets.map((target) => {
        const size = sizes.get(target.innerAddress);
        return { target, state: size === undefined ? "blocked" : size < full.length ? "small_mtu" : "good" };
      });
    },
    async close() {
      (await opening?.catch(() => undefined))?.close();
    },
  };
}

/** @param states of the last rounds. Undefined: they do not suffice for a verdict */
export function judgePath(states: readonly PathReport["state"][]): PathReport["state"] | undefined {
  if (states.includes("good")) return "good";
  if (states.length < ROUNDS_FOR_VERDICT) return undefined;
  return states.includes("small_mtu") ? "small_mtu" : "blocked";
}

export function describePath({ target, state }: PathAnswer, { network, neighbors }: NetworkView): PathReport {
  const { id, address, wireGuard } = target;
  const port = network.isEncrypted ? wireGuard?.port : target.port;
  const neededBytes = fitMtu(network, neighbors.values()) + overheadOf(network.isEncrypted);
  const messages = {
    good: `Small and full packets reach ${id} and come back.`,
    small_mtu: `Small packets reach ${id}, but full ones are lost. The path to ${address} needs an MTU of ${neededBytes} bytes. If it has less, set network.tunnel_mtu on that node.`,
    blocked:
      port === undefined
        ? `${id} has no WireGuard, which this network needs. Install the Debian package wireguard-go there, and restart that node.`
        : `No packet comes back from ${id}. Check that it runs, and that firewalls let UDP pass to ${address}:${port} and to this node's tunnel.`,
  };
  return { nodeId: id, state, message: messages[state] };
}

const OPEN_SOCKET = `const socket = require("node:dgram").createSocket("udp4");
socket.bind(0, () => process.send("socket", socket, () => process.exit()));`;

/** A socket stays in the namespace in which it was created. Node.js cannot enter one, so a short child creates it. */
async function openSocketIn(namespacePath: string, search: FindToolOptions): Promise<Socket> {
  const received = Promise.withResolvers<unknown>();
  const child = await spawnProcess({
    command: findTool("nsenter", search),
    args: [`--net=${namespacePath}`, "--", process.execPath, "--eval", OPEN_SOCKET],
    parentDeathSignal: "KILL",
    onChannel: (channel) => channel.on("message", (_, sent) => received.resolve(sent)),
  });
  const socket = await Promise.race([received.promise, child.exited]);
  if (socket instanceof Socket) return socket;
  throw new BlixardError("TOOL_FAILED", `cannot open a socket in the network: ${child.stderrTail().trim()}`);
}
