/**
 * Sends a running guest to a QEMU on another host, which waits for it on a copy of its disks (receive-guest.ts):
 *
 *   the memory is sent ─► the guest is halted ─► the rest follows ─► complete
 *
 * QEMU only connects to sockets of ours, so closing them frees it at any time if the other host falls silent.
 */
import { finished } from "node:stream/promises";
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, succeeds } from "#base/waiting.ts";
import { type ConnectChannel, MEMORY_CHANNEL } from "../../other-hosts.ts";
import { listenToQemu, type QemuDirectory } from "../monitor/qemu-socket.ts";
import type { HaltedWork } from "../guest/guest-pause.ts";
import { convergenceParameters, firstPass, followConvergence } from "./convergence.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";
import { cancelMigration } from "../monitor/state-stream.ts";

export interface SendGuestOptions extends QemuDirectory {
  readonly execute: Execute;
  /** Does `work` and leaves the guest halted. If it fails, the guest continues. */
  readonly whileLeaving: (work: HaltedWork) => Promise<void>;
  /** Called when the guest is halted. Resolves when its agent's port no longer changes its memory. */
  readonly holdPort: () => Promise<void>;
  /** The guest must be halted before its memory is sent. */
  readonly haltsFirst: boolean;
  readonly connect: ConnectChannel;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

const SOCKET = "send.sock";
const POLL_MS = 5;
/** Without any data for this long, the other host counts as lost. */
const MAXIMUM_SILENCE_MS = 5_000;

/** Resolves with the time at which the guest was halted. @throws BlixardError HYPERVISOR_FAILED; the signal's reason */
export async function sendGuest(options: SendGuestOptions): Promise<number> {
  const { signal, whileLeaving } = options;
  await using relay = await openRelay(options);
  try {
    let haltTimeMs = 0;
    await whileLeaving(async () => {
      try {
        haltTimeMs = await sendMemory(options, relay);
      } catch (error) {
        await succeeds(cancelMigration(options));
        throw error;
      }
    });
    return haltTimeMs;
  } catch (error) {
    const { trouble } = relay;
    relay.reset();
    signal.throwIfAborted();
    // QEMU only knows that one of our sockets was closed.
    throw trouble ?? error;
  }
}

// --- Connections to the other host

interface Relay extends AsyncDisposable {
  /** Time of the last data in any direction. */
  readonly lastDataMs: number;
  /** The first failure on the other side. */
  readonly trouble: BlixardError | undefined;
  /** @param why the other side has failed */
  reset(why?: string): void;
}

async function openRelay({ connect, clock, ...place }: SendGuestOptions): Promise<Relay> {
  const open = new Set<Duplex>();
  let lastDataMs = clock.monotonicMs();

  let trouble: BlixardError | undefined;

  function blame(message: string, cause?: unknown): void {
    trouble ??= new BlixardError("NODE_UNREACHABLE", message, { cause });
  }

  async function carry(near: Duplex): Promise<void> {
    open.add(near);
    near.on("error", () => undefined).pause();
    let far: Duplex | undefined;
    const blameFar = (message: string, cause?: unknown): void => {
      if (!near.readableEnded && !near.destroyed) blame(message, cause);
    };
    try {
      far = await connect(MEMORY_CHANNEL);
      open.add(far);
      far.once("end", () => blameFar("the other node closed the connection: it has failed, or refused the guest"));
      for (const end of [near, far]) end.on("data", () => (lastDataMs = clock.monotonicMs()));
      // Two pipelines would add more listeners to each socket than Node.js accepts without a warning.
      near.pipe(far).pipe(near);
      await Promise.all([finished(near), finished(far)]);
    } catch (error) {
      blameFar("the connection to the other node failed", error);
      near.destroy();
      far?.destroy();
    }
  }

  const listener = await listenToQemu(place, SOCKET, (near) => {
    carry(near).catch((error: Error) => near.destroy(error));
  });
  const reset = (why?: string): void => {
    if (why !== undefined) blame(why);
    for (const end of open) end.destroy();
  };
  return {
    get lastDataMs() {
      return lastDataMs;
    },
    get trouble() {
      return trouble;
    },
    reset,
    async [Symbol.asyncDispose]() {
      reset();
      await listener[Symbol.asyncDispose]();
    },
  };
}

// --- Memory

async function sendMemory(options: SendGuestOptions, relay: Relay): Promise<number> {
  const { execute, clock, haltsFirst, signal } = options;
  const capabilities = [
    { capability: "return-path", state: true },
    { capability: "pause-before-switchover", state: true },
    { capability: "x-ignore-shared", state: false },
    { capability: "auto-converge", state: true },
  ];
  await execute("migrate-set-capabilities", { capabilities });
  await execute("migrate-set-parameters", { "max-bandwidth": 0, ...convergenceParameters });
  let haltTimeMs = haltsFirst ? clock.now() : undefined;
  if (haltsFirst) await execute("stop");
  await execute("migrate", { uri: `unix:${SOCKET}` });
  const startMs = clock.monotonicMs();
  let isLeaving = false;
  let convergence = firstPass;
  for (;;) {
    if (!isLeaving) signal.throwIfAborted();
    if (clock.monotonicMs() - Math.max(startMs, relay.lastDataMs) > MAXIMUM_SILENCE_MS) {
      relay.reset(`the other node has not answered for ${MAXIMUM_SILENCE_MS / 1000} s`);
    }
    const state = await query(execute, "query-migrate");
    if (state.status === "completed") return haltTimeMs ?? clock.now();
    if (state.status === "failed" || state.status === "cancelled") {
      const reason = state["error-desc"] ?? "the other host did not take it";
      throw new BlixardError("HYPERVISOR_FAILED", `the guest's memory could not be sent: ${reason}`);
    }
    if (state.status === "pre-switchover" && !isLeaving) {
      haltTimeMs ??= clock.now();
      await options.holdPort();
      isLeaving = true;
      await execute("migrate-continue", { state: "pre-switchover" });
    }
    const next = followConvergence(convergence, {
      passes: state.ram?.["dirty-sync-count"] ?? 0,
      throttlePercent: state["cpu-throttle-percentage"] ?? 0,
      remainingBytes: state.ram?.remaining ?? 0,
    });
    if (haltTimeMs === undefined && next !== convergence) {
      convergence = next;
      if (next.failure !== undefined) throw new BlixardError("VM_STATE_CONFLICT", next.failure);
      await execute("migrate-set-parameters", { "downtime-limit": next.allowedPauseMs });
    }
    await pause(clock, POLL_MS);
  }
}
