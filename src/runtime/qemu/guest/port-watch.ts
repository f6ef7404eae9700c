/**
 * Finds out when a program in the guest accepts connections, through a published port.
 *
 * A connection to such a port proves nothing, because QEMU's network and passt accept it before they ask the guest. QEMU
 * reports the state of the guest's connection. passt only closes the connection, either as soon as the guest refuses it
 * or after 10 seconds without an answer. So a connection that stays open for longer was accepted.
 */
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { ANY_ADDRESS, type PublishedPort } from "#model/vm/vm-network.ts";

export interface PortWatchOptions {
  readonly port: PublishedPort;
  readonly clock: Clock;
  /** `info usernet` of QEMU's monitor. Empty if the guest has another network. */
  readonly describeNetwork: () => Promise<string>;
}

const RETRY_MS = 250;
const LOOK_INTERVAL_MS = 50;
// A guest that boots drops packets. A new connection reaches it sooner than QEMU's repetitions.
const QEMU_ATTEMPT_MS = 2_000;
const PASST_TIMEOUT_MS = 10_000;
const PASST_MARGIN_MS = 2_000;
/** For a guest that has refused a connection before, and so would refuse this one by now. */
const REFUSAL_MS = 3_000;

type Attempt = "accepted" | "refused" | "unanswered";

/** Resolves when the port accepts connections. @throws the reason of `signal` */
export async function waitForPort(options: PortWatchOptions, signal: AbortSignal): Promise<void> {
  let silenceMs = PASST_TIMEOUT_MS + PASST_MARGIN_MS;
  for (;;) {
    const attempt = await tryPort(options, silenceMs, signal);
    if (attempt === "accepted") return;
    if (attempt === "refused") silenceMs = REFUSAL_MS;
    await options.clock.delay(RETRY_MS, signal);
  }
}

/** @param silenceMs how long passt keeps a connection open at most that the guest has not accepted */
async function tryPort(options: PortWatchOptions, silenceMs: number, signal: AbortSignal): Promise<Attempt> {
  const { port, clock, describeNetwork } = options;
  signal.throwIfAborted();
  const host = port.hostAddress === ANY_ADDRESS ? "127.0.0.1" : port.hostAddress;
  const socket = connect({ host, port: port.hostPort });
  let hasData = false;
  let hasFailed = false;
  socket.once("data", () => (hasData = true));
  // Nothing forwards the port at this moment.
  socket.once("error", () => (hasFailed = true));
  const startMs = clock.monotonicMs();
  try {
    for (;;) {
      const network = await describeNetwork().catch(() => undefined);
      if (network === undefined) return "unanswered";
      if (hasData || isConnected(network, port.guestPort)) return "accepted";
      const elapsedMs = clock.monotonicMs() - startMs;
      if (socket.closed) return elapsedMs < REFUSAL_MS && !hasFailed ? "refused" : "unanswered";
      if (network !== "" && elapsedMs >= QEMU_ATTEMPT_MS) return "unanswered";
      if (network === "" && elapsedMs >= silenceMs) return "accepted";
      await clock.delay(LOOK_INTERVAL_MS, signal);
    }
  } finally {
    socket.destroy();
  }
}

const UNCONNECTED: ReadonlySet<string> = new Set(["HOST_FORWARD", "SYN_SENT", "SYN_RCVD", "CLOSED", "LISTEN"]);

/** Whether the guest has accepted a connection to this port. */
export function isConnected(network: string, guestPort: number): boolean {
  const connections = network.matchAll(/^\s*TCP\[(\w+)\]\s+\d+\s+\S+\s+\d+\s+\S+\s+(\d+)\s/gm);
  return connections.some(([, state = "", port]) => Number(port) === guestPort && !UNCONNECTED.has(state));
}
