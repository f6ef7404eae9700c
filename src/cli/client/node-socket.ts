/** Connects to the node on this machine. Callers wait for a daemon that lives but does not accept connections now. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { isRunning } from "../is-running.ts";

export interface NodeSocket {
  readonly path: string;
  /** Identity of the daemon. Undefined if unknown; then callers do not wait. */
  readonly pid?: number;
}

const RETRY_MS = 50;
/** 20 seconds. */
const MAXIMUM_ATTEMPTS = 400;

/** Undefined if nobody listens and nobody will, or if the signal is aborted first. */
export async function connectToNode({ path, pid }: NodeSocket, signal: AbortSignal): Promise<Socket | undefined> {
  for (let attempt = 1; ; attempt++) {
    const socket = connect(path);
    try {
      await once(socket, "connect");
      return socket;
    } catch {
      socket.destroy();
      if (pid === undefined || !isRunning(pid) || attempt === MAXIMUM_ATTEMPTS || signal.aborted) return undefined;
      await delay(RETRY_MS);
    }
  }
}
