/** Stands for the device of a guest in a QEMU without a machine: an export that can be connected to another block node. */
import { connect } from "node:net";
import { succeeds } from "#base/waiting.ts";
import { connectNbd, type NbdClient } from "#nbd/nbd-client.ts";
import { ensureNbdServer } from "#runtime/qemu/monitor/nbd-server.ts";
import type { Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { waitFor } from "./wait-for.ts";

export interface SceneDevice extends NbdClient {
  /** As in QEMU, the requests that are under way end first, and new ones wait. */
  redirect(node: string): Promise<void>;
}

export async function openSceneDevice(execute: Execute, directory: string, firstNode: string): Promise<SceneDevice> {
  async function plug(node: string): Promise<NbdClient> {
    await using server = await ensureNbdServer(execute, { directory, user: undefined });
    const options = { type: "nbd", id: "guest", name: "guest", "node-name": node, writable: true };
    await waitFor("the earlier export to end", () => succeeds(execute("block-export-add", options)));
    return await connectNbd(connect(server.socketPath), "guest");
  }

  let plugged = plug(firstNode);
  const first = await plugged;
  const requests = new Set<Promise<unknown>>();

  function send<T>(request: (client: NbdClient) => Promise<T>): Promise<T> {
    const result = plugged.then(request);
    const ended: Promise<unknown> = succeeds(result).then(() => requests.delete(ended));
    requests.add(ended);
    return result;
  }

  return {
    sizeBytes: first.sizeBytes,
    read: (...range) => send((client) => client.read(...range)),
    write: (...parts) => send((client) => client.write(...parts)),
    writeZeros: (...range) => send((client) => client.writeZeros(...range)),
    flush: () => send((client) => client.flush()),
    async *ranges(...parts) {
      yield* (await plugged).ranges(...parts);
    },
    async redirect(node) {
      plugged = Promise.all([plugged, ...requests]).then(async ([old]) => {
        old[Symbol.dispose]();
        await execute("block-export-del", { id: "guest", mode: "hard" });
        return plug(node);
      });
      await plugged;
    },
    [Symbol.dispose]: () => void succeeds(plugged.then((client) => client[Symbol.dispose]())),
  };
}
