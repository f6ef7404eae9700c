/**
 * Asks whether a machine is on and can be reached, by opening a TCP connection to its API's port. Its kernel accepts or
 * refuses that without any process. Unlike ICMP, this needs no root and no further rule in a firewall.
 */
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { NOT_NEEDED, pause } from "#base/waiting.ts";
import { probeTiming } from "#model/cluster/judge-silence.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";

export interface KernelProbe {
  /** `host:port` of the node's API. */
  readonly address: string;
  readonly durationMs: number;
  /** The daemon may be frozen. Its kernel then drops new connections as soon as their queue is full. */
  readonly isDaemonSilent?: boolean;
}

/** Resolves with true at the first answer. */
export type ProbeKernel = (probe: KernelProbe) => Promise<boolean>;

/** Makes one attempt to connect. It calls back if the other kernel accepts or refuses it before `signal` is aborted. */
export type Knock = (target: ServerAddress, onAnswer: () => void, signal: AbortSignal) => void;

/** The port of the discard protocol, where nothing listens. */
const CLOSED_PORT = 9;

export function createKernelProbe(clock: Clock, knock: Knock): ProbeKernel {
  return async ({ address, durationMs, isDaemonSilent = false }) => {
    const api = parseServerAddress(address);
    if (api === undefined) return false;
    const over = new AbortController();
    const end = (): void => over.abort(NOT_NEEDED);
    // Packets are counted instead of time, so that a pause of this process does not count as the other's silence.
    for (let sent = 0; sent < durationMs / probeTiming.packetIntervalMs; sent++) {
      knock(isDaemonSilent && sent % 2 === 0 ? { ...api, port: CLOSED_PORT } : api, end, over.signal);
      if (!(await pause(clock, probeTiming.packetIntervalMs, over.signal))) return true;
    }
    end();
    return false;
  };
}

export const knockWithTcp: Knock = (target, onAnswer, signal) => {
  const socket = connect(target).unref();
  signal.addEventListener("abort", () => socket.destroy(), { once: true });
  socket.once("connect", () => {
    // After a reset, neither machine keeps the connection in TIME_WAIT.
    socket.resetAndDestroy();
    onAnswer();
  });
  socket.on("error", ({ code }: NodeJS.ErrnoException) => {
    if (code === "ECONNREFUSED" || code === "ECONNRESET") onAnswer();
  });
};
