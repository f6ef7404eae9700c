/**
 * Files of prepared guests: `<directory>/<key>`. VMs that continue from one keep its files open, or link its disk. The
 * files are durable, because a VM would continue from incomplete ones after a crash of the host.
 */
import { chmod, chown, mkdir, open, readdir, readFile, rename, rm, stat, utimes } from "node:fs/promises";
import { join } from "node:path";
import { type Clock, isInFuture } from "#base/clock.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { isUnchanged, markUnchanged } from "#process/unchanged-file.ts";
import type { TemplateFiles } from "./capture-template.ts";
import { findDifferences, type MachineHost } from "../plan/machine-compatibility.ts";
import type { Suspension } from "./suspended-guest.ts";

const MAXIMUM_PREPARED = 8;
const DESCRIPTION = "guest.json";

interface FoundGuest extends Suspension {
  readonly memoryPath: string;
  readonly devicesPath: string;
  readonly diskPath: string;
}

export interface PreparedGuestStore {
  /** Undefined if there is none, if its state was changed, or if it cannot continue on this machine. */
  find(key: string, host: MachineHost, image: { readonly hasDisk: boolean }): Promise<FoundGuest | undefined>;
  /** Takes the files. Those that were not used for the longest time make room for them. */
  keep(key: string, saved: TemplateFiles): Promise<void>;
}

export function createPreparedGuestStore(directory: string, clock: Clock): PreparedGuestStore {
  async function removeOldest(): Promise<void> {
    const folders = await Promise.all(
      (await readdir(directory)).map(async (name) => {
        const path = join(directory, name);
        const usedMs = (await stat(join(path, DESCRIPTION)).catch(() => undefined))?.mtimeMs ?? 0;
        return { path, usedMs: isInFuture(usedMs, clock.now()) ? 0 : usedMs };
      }),
    );
    const oldest = folders.toSorted((a, b) => b.usedMs - a.usedMs).slice(MAXIMUM_PREPARED);
    for (const { path } of oldest) await rm(path, { recursive: true, force: true });
  }

  return {
    async find(key, host, { hasDisk }) {
      const folder = join(directory, key);
      const description = join(folder, DESCRIPTION);
      const guest = await readDescription(description);
      if (guest === undefined || findDifferences(guest.machine, host).length > 0) return undefined;
      const pathOf = (role: string): string => join(folder, role);
      if (!(await isIntact(pathOf("memory"))) || !(await isIntact(pathOf("devices")))) return undefined;
      if (hasDisk && !(await isIntact(pathOf("disk")))) return undefined;
      const now = new Date(clock.now());
      await utimes(description, now, now);
      return { ...guest, memoryPath: pathOf("memory"), devicesPath: pathOf("devices"), diskPath: pathOf("disk") };
    },
    async keep(key, { guest, files }) {
      const partial = join(directory, `${key}.partial`);
      await rm(partial, { recursive: true, force: true });
      await mkdir(partial, { recursive: true, mode: 0o700 });
      for (const { role, path } of files) {
        const stored = join(partial, role);
        await rename(path, stored);
        if (process.getuid?.() === 0) await chown(stored, 0, 0);
        // The hypervisors of all VMs open the files again, each as its own user. Others cannot reach them.
        await chmod(stored, 0o444);
        await using file = await open(stored, "r");
        await markUnchanged(file);
        await file.sync();
      }
      await replaceDurableFile(join(partial, DESCRIPTION), JSON.stringify(guest));
      await rm(join(directory, key), { recursive: true, force: true });
      await rename(partial, join(directory, key));
      await removeOldest();
    },
  };
}

function isIntact(path: string): Promise<boolean> {
  return stat(path).then(isUnchanged, () => false);
}

/** If it cannot be read, the VM boots. */
async function readDescription(path: string): Promise<Suspension | undefined> {
  try {
    return JSON.parse(await readFile(path, "utf8")) as Suspension;
  } catch {
    return undefined;
  }
}
