/**
 * A network namespace that outlives the daemon.
 *
 * `ip netns` would keep it with a mount, which the daemon's unit forbids and the guardian's would not see. So a small
 * process without privileges sleeps in it, and a file names that process. The process ends when the file is gone.
 *
 * Others enter through a descriptor of the daemon. The path of the sleeping process would lead into a stranger's
 * namespace, even the host's, if it ended and its PID was used again.
 */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { type FileHandle, open, readdir, readlink, rm } from "node:fs/promises";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { pathOfDescriptor } from "#process/child-listener.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { findTool } from "#process/find-tool.ts";
import { isAlive, type ProcessIdentity } from "#process/identity.ts";
import { identitySchema } from "#process/identity-schema.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { spawnProcess } from "#process/spawn.ts";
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

const recordSchema = z.object({ id: z.string(), inode: z.number(), holder: identitySchema });

type NamespaceRecord = z.output<typeof recordSchema>;

const HOLD = 'echo; exec >/dev/null 2>&1; while sleep 10 && [ -e "$1" ]; do :; done';

/** Undefined: no earlier daemon has left one. */
export async function findNamespace(options: KeptNamespaceOptions): Promise<KeptNamespace | undefined> {
  const record = matchJson(recordSchema, await readOrEmpty(options.recordPath));
  if (record === undefined) return undefined;
  // Somebody may have ended our process. Guests also keep the namespace alive.
  const pids = isAlive(record.holder) ? [record.holder.pid] : await findProcessesIn(record.inode);
  for (const pid of pids) {
    const handle = await open(`/proc/${pid}/ns/net`).catch(() => undefined);
    if (handle === undefined) continue;
    const namespace = toNamespace(handle, record, options);
    // The kernel uses inode numbers again.
    const loopback = await namespace.run("ip", ["link", "show", "dev", "lo"]).catch(() => "");
    if (loopback.includes(record.id)) return namespace;
    await handle.close();
  }
  await rm(options.recordPath, { force: true });
  return undefined;
}

/** @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function ensureNamespace(options: KeptNamespaceOptions): Promise<KeptNamespace> {
  const found = await findNamespace(options);
  if (found !== undefined) return found;
  const holder = await startHolder([findTool("unshare", options.tools), "--net"], options);
  const handle = await open(`/proc/${holder.pid}/ns/net`);
  const record = { id: randomUUID(), inode: (await handle.stat()).ino, holder };
  const namespace = toNamespace(handle, record, options);
  try {
    await namespace.ip([`link set dev lo alias ${record.id}`]);
    await replaceVolatileFile(options.recordPath, JSON.stringify(record));
    return namespace;
  } catch (error) {
    await namespace.remove();
    throw error;
  }
}

function toNamespace(handle: FileHandle, record: NamespaceRecord, options: KeptNamespaceOptions): KeptNamespace {
  const path = pathOfDescriptor(handle.fd);
  let { holder } = record;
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
    id: record.id,
    async keep() {
      if (isAlive(holder)) return;
      holder = await startHolder([findTool("nsenter", options.tools), `--net=${path}`], options);
      await replaceVolatileFile(options.recordPath, JSON.stringify({ ...record, holder }));
    },
    letGo: close,
    async remove() {
      // It leads a process group, which includes its `sleep`.
      if (isAlive(holder)) signalGroup(holder);
      await rm(options.recordPath, { force: true });
      await close();
    },
  };
}

function signalGroup(leader: ProcessIdentity): void {
  try {
    process.kill(-leader.pid, "SIGKILL");
  } catch {
    signalProcess(leader, "SIGKILL");
  }
}

/** Resolves when the process is in the namespace. @param enter the command that puts it there */
async function startHolder(
  [command = "", ...enter]: readonly string[],
  { recordPath, tools }: KeptNamespaceOptions,
): Promise<ProcessIdentity> {
  const unprivileged = [findTool("setpriv", tools), "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all", "--"];
  const args = [...enter, "--", ...unprivileged, findTool("sh", tools), "-c", HOLD, "blixard-namespace", recordPath];
  const child = await spawnProcess({ command, args, cwd: "/", stdout: "pipe", detached: true });
  const isIn = child.stdout && (await Promise.race([once(child.stdout, "data"), child.exited.then(() => false)]));
  if (!isIn) throw new BlixardError("TOOL_FAILED", `cannot create a network namespace: ${child.stderrTail().trim()}`);
  child.unref();
  return child.identity;
}

async function findProcessesIn(inode: number): Promise<readonly number[]> {
  const pids = (await readdir("/proc")).map(Number).filter(Number.isInteger);
  const links = await Promise.all(pids.map((pid) => readlink(`/proc/${pid}/ns/net`).catch(() => "")));
  return pids.filter((_, index) => links[index] === `net:[${inode}]`);
}
