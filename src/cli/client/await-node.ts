/** Lets a command with `--wait` begin while its node restarts, as it would also go on through that restart. */
import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect, type NetConnectOpts } from "node:net";
import { dirname } from "node:path";
import { pause, succeeds } from "#base/waiting.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import type { CliIo } from "../io.ts";
import { createProgress, type Progress } from "../output/progress.ts";
import { type NodeAddress, StoppedNodeError } from "./find-node.ts";
import { readSilenceLimitMs } from "./follow-states.ts";

const INTERVAL_MS = 250;
const CONNECT_TIMEOUT_MS = 5_000;

/**
 * After the limit of silence or the timeout, it returns the address all the same, so that the call reports the error.
 * @throws errors of `find`; the reason of Ctrl-C
 */
export async function awaitNode(find: () => Promise<NodeAddress>, io: CliIo, timeoutMs: number): Promise<NodeAddress> {
  const clock = createSystemClock({ keepsAlive: true });
  const endMs = clock.monotonicMs() + Math.min(timeoutMs, readSilenceLimitMs(io.environment));
  using cleanup = new DisposableStack();
  let progress: Progress | undefined;
  while (clock.monotonicMs() < endMs) {
    const address = await find().catch((error: unknown) => {
      if (error instanceof StoppedNodeError) return undefined;
      throw error;
    });
    if (address !== undefined && !(await isDown(address, io.interrupted))) return address;
    progress ??= cleanup.use(createProgress(io, "node"));
    progress.update("waiting", "the node does not answer, trying again");
    await pause(clock, INTERVAL_MS, io.interrupted);
    io.interrupted.throwIfAborted();
  }
  return find();
}

async function isDown(address: NodeAddress, interrupted: AbortSignal): Promise<boolean> {
  // No node has ever listened there, so the path is mistyped.
  if (address.kind === "unix" && !existsSync(dirname(address.path))) return false;
  const sockets = placesOf(address).map((place) => connect(place).on("error", () => undefined));
  const signal = AbortSignal.any([interrupted, AbortSignal.timeout(CONNECT_TIMEOUT_MS)]);
  const listens = await succeeds(Promise.any(sockets.map((socket) => once(socket, "connect", { signal }))));
  for (const socket of sockets) socket.destroy();
  return !listens;
}

function placesOf(address: NodeAddress): readonly NetConnectOpts[] {
  if (address.kind === "unix") return [{ path: address.path }];
  if (address.kind === "cluster") return address.servers.flatMap((server) => parseServerAddress(server) ?? []);
  const { hostname, port } = new URL(address.url);
  return [{ host: hostname.replace(/^\[|\]$/g, ""), port: Number(port || 80) }];
}
