/**
 * A network namespace that outlives the daemon.
 *
 * `ip netns` would keep it with a mount, which the daemon's unit forbids and the guardian's would not see. So a small
 * process without privileges sleeps in it, which the keeper records. The process ends when its record is gone.
 *
 * Others enter through a descriptor of the daemon. The path of the sleeping process would lead into a stranger's
 * namespace, even the host's, if it ended and its PID was used again.
 */
import { randomUUID } from "node:crypto";
import { type FileHandle, open, readdir, readlink } from "node:fs/promises";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { pathOfDescriptor } from "#process/child-listener.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive, type ProcessIdentity } from "#process/identity.ts";
import { findKeptProcess, replaceNote } from "#process/keeper/kept-process.ts";
import { removeSleeper, startSleeper } from "#process/keeper/sleeper.ts";
import type { NetworkHost, NetworkTools } from "./network-tools.ts";

export interface KeptNamespace extends NetworkTools {
  /** Valid until `letGo` or `remove`. */
  readonly path: string;
  /** Differs from that of every other namespace. */
  readonly id: string;
  /** Starts the sleeping process again, if it has ended. */
  keep(): Promise<void>;
  /** The namespace stays for the next daemon. */
  letGo(): Promise<void>;
  /** The kernel removes it when its last process and socket are gone. */
  remove(): Promise<void>;
}

export interface KeptNamespaceOptions extends NetworkHost {
  readonly recordPath: string;
}

const noteSchema = z.object({ id: z.string(), inode: z.number() });

type NamespaceNote = z.output<typeof noteSchema>;

/** Undefined: no earlier daemon has left one. */
export async function findNamespace(options: KeptNamespaceOptions): Promise<KeptNamespace | undefined> {
  const found = findKeptProcess(options.recordPath, noteSchema);
  const namespace = found && (await enterNamespace(found.identity, found.note, options));
  if (namespace === undefined) await removeSleeper(options.recordPath);
  return namespace;
}

async function enterNamespace(
  holder: ProcessIdentity,
  note: NamespaceNote,
  options: KeptNamespaceOptions,
): Promise<KeptNamespace | undefined> {
  // Somebody may have ended our process. Guests also keep the namespace alive.
  for (const pid of isAlive(holder) ? [holder.pid] : await findProcessesIn(note.inode)) {
    const handle = await open(`/proc/${pid}/ns/net`).catch(() => undefined);
    if (handle === undefined) continue;
    const namespace = toNamespace(handle, holder, note, options);
    // The kernel uses inode numbers again.
    const loopback = await namespace.run("ip", ["link", "show", "dev", "lo"]).catch(() => "");
    if (loopback.includes(note.id)) return namespace;
    await handle.close();
  }
  return undefined;
}

/** @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function ensureNamespace(options: KeptNamespaceOptions): Promise<KeptNamespace> {
  const found = await findNamespace(options);
  if (found !== undefined) return found;
  const holder = await startHolder([findTool("unshare", options.tools), "--net"], options);
  const handle = await open(`/proc/${holder.pid}/ns/net`);
  const note = { id: randomUUID(), inode: (await handle.stat()).ino };
  const namespace = toNamespace(handle, holder, note, options);
  try {
    await namespace.ip([`link set dev lo alias ${note.id}`]);
    replaceNote(options.recordPath, note);
    return namespace;
  } catch (error) {
    await namespace.remove();
    throw error;
  }
}

function toNamespace(
  handle: FileHandle,
  firstHolder: ProcessIdentity,
  note: NamespaceNote,
  options: KeptNamespaceOptions,
): KeptNamespace {
  const path = pathOfDescriptor(handle.fd);
  let holder = firstHolder;
  // The number of a closed descriptor is soon used again, perhaps for another network.
  const running = new Set<Promise<string>>();
  let isClosed = false;

  async function whileValid(run: () => Promise<string>): Promise<string> {
    if (isClosed) throw new BlixardError("NETWORK_UNAVAILABLE", "this node no longer has the network");
    const result = run();
    running.add(result);
    return result.finally(() => running.delete(result));
  }

  async function close(): Promise<void> {
    isClosed = true;
    await Promise.allSettled(running);
    await handle.close();
  }

  return {
    ...options.toolsIn(path, whileValid),
    path,
    id: note.id,
    async keep() {
      if (isAlive(holder)) return;
      holder = await startHolder([findTool("nsenter", options.tools), `--net=${path}`], options, note);
    },
    letGo: close,
    async remove() {
      await removeSleeper(options.recordPath);
      await close();
    },
  };
}

/** Resolves when the process is in the namespace. @param enter the command that puts it there */
function startHolder(
  enter: readonly string[],
  { recordPath, tools }: KeptNamespaceOptions,
  note?: NamespaceNote,
): Promise<ProcessIdentity> {
  return startSleeper({ recordPath, tools, subject: "namespace", enter, note });
}

async function findProcessesIn(inode: number): Promise<readonly number[]> {
  const pids = (await readdir("/proc")).map(Number).filter(Number.isInteger);
  const links = await Promise.all(pids.map((pid) => readlink(`/proc/${pid}/ns/net`).catch(() => "")));
  return pids.filter((_, index) => links[index] === `net:[${inode}]`);
}
