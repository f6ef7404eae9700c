/**
 * The memory file of a template, in a form that no QEMU can change. All guests of the template map it, so a guest that has
 * taken over its QEMU could otherwise write into the memory of the others.
 *
 * Since 8.2, QEMU can open the file read-only. Older versions open it for writing, so they share a sealed copy.
 */
import { type FileHandle, stat } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { pathOfDescriptor } from "#process/child-listener.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { openSealedCopy } from "#process/sealed-copy.ts";

export interface SealedMemory {
  /** @returns a path that is valid until `used` has settled. @throws BlixardError TOOL_MISSING, TOOL_FAILED */
  lend(path: string, used: Promise<unknown>): Promise<string>;
  stop(): Promise<void>;
}

/** An unused copy stays this long for the next guest of the template. */
const KEEP_MS = 60_000;

export function createSealedMemory(host: { tools: FindToolOptions; clock: Clock; tasks: Tasks }): SealedMemory {
  const copies = new Map<string, { readonly file: Promise<FileHandle>; users: number }>();
  const stopped = new AbortController();

  async function drop(key: string): Promise<void> {
    const copy = copies.get(key);
    copies.delete(key);
    await copy?.file.then((file) => file.close()).catch(() => undefined);
  }

  return {
    async lend(path, used) {
      // A guest that the node prepares again has the same path.
      const { ino, mtimeMs } = await stat(path);
      const key = `${path} ${ino} ${mtimeMs}`;
      const copy = copies.get(key) ?? { file: openSealedCopy(path, host.tools), users: 0 };
      copies.set(key, copy);
      copy.users += 1;
      const { fd } = await copy.file.catch((error: unknown) => {
        copies.delete(key);
        throw error;
      });
      host.tasks.run({ name: "template", signal: stopped.signal }, async () => {
        await Promise.allSettled([used]);
        await host.clock.delay(KEEP_MS, stopped.signal);
        if (--copy.users === 0) await drop(key);
      });
      return pathOfDescriptor(fd);
    },
    async stop() {
      stopped.abort();
      await Promise.all([...copies.keys()].map(drop));
    },
  };
}
