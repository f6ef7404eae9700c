/**
 * `blixard node run`: starts a node, prints one line when it is ready, waits for a signal, and stops it. The process
 * ends in limited time, whatever hangs. A second signal ends it at once.
 */
import { once } from "node:events";
import type { Config } from "#config/config.ts";
import { succeeds } from "#base/waiting.ts";
import { notifyServiceManager, type ServiceState } from "#process/service-manager.ts";
import { loadLibrary } from "#trust/x509.ts";
import { startNode, type StartNodeOptions } from "./start-node.ts";

export interface RunNodeOptions extends Omit<StartNodeOptions, "config"> {
  /** Ends the process without waiting for anything. */
  readonly endAtOnce: () => void;
}

/** All parts get this long to stop, in addition to the time for active calls. */
const STOP_LIMIT_MS = 45_000;
const KEEP_ALIVE_MS = 3_600_000;

/**
 * Resolves with the exit code when the node has stopped: 0, or 3 if it did not stop cleanly.
 * @throws BlixardError if it cannot start; then no part is left running
 */
export async function runNode(config: Config, { endAtOnce, ...rest }: RunNodeOptions): Promise<number> {
  const { signal } = rest;
  const onSignal = (): void => void setTimeout(endAtOnce, config.api.drainTimeoutMs + STOP_LIMIT_MS).unref();
  signal.addEventListener("abort", onSignal);
  // The node's delays do not keep the process alive, and a node that waits to join has no listener yet.
  using _keepAlive = setInterval(() => {}, KEEP_ALIVE_MS);
  try {
    const node = signal.aborted ? undefined : await startNode({ ...rest, config });
    if (node === undefined) return 0;
    process.stdout.write(`${node.readyLine}\n`);
    await notify("ready", node.readyLine);
    await succeeds(loadLibrary());
    if (!signal.aborted) await once(signal, "abort");
    const [failures] = await Promise.all([node.stop(), notify("stopping")]);
    return failures.length === 0 ? 0 : 3;
  } finally {
    signal.removeEventListener("abort", onSignal);
  }
}

/** The node works, but the service manager will stop it after a timeout. */
async function notify(state: ServiceState, status?: string): Promise<void> {
  await notifyServiceManager(state, { environment: process.env, status }).catch((error: unknown) => {
    process.stderr.write(`blixard: ${String(error)}\n`);
  });
}
