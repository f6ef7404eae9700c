/** Targets, data and requests for tests of backups. */
import { createCipheriv, hash, randomUUID } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { Archive, ArchiveCall, WriteRequest } from "#backup/archive.ts";
import { createDirectArchive, openTargetStore } from "#backup/direct-archive.ts";
import { CHUNK_BYTES } from "#backup/format/manifest.ts";
import type { ObjectStore } from "#backup/stores/object-store.ts";
import { useObjects } from "#backup/stores/target-objects.ts";
import { createFolderAccess } from "#backup/folder-access.ts";
import { type ArchiveOptions, createArchive } from "#backup/worker-archive.ts";
import type { Clock } from "#base/clock.ts";
import { Secret } from "#base/secret.ts";
import type { BackupDescription, BackupSummary, TargetAccess, TargetLocation } from "#model/backup/archive.ts";
import type { DiskReading } from "#runtime/disk-backups.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { strictTasks } from "./strict-tasks.ts";

export const call: ArchiveCall = { signal: new AbortController().signal };

const tools = { path: process.env["PATH"] ?? "" };
export const folders = createFolderAccess(createSystemClock());

/** As a node has it. */
export function workerArchive(options: Partial<ArchiveOptions> = {}): Archive {
  const place = { tools, runDir: tmpdir(), folders };
  return createArchive({ clock: createSystemClock(), tasks: strictTasks(), ...place, ...options });
}

export function keyOf(text: string): Secret {
  return new Secret(Buffer.from(text).toString("base64"));
}

export const KEY_TEXT = "a key for tests, long enough for a target";

export function folderTarget(path: string): TargetAccess {
  return { location: { kind: "folder", path }, project: "default", key: keyOf(KEY_TEXT) };
}

export async function temporaryFolder(context: TestContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), "blixard-backup-"));
  context.after(() => rm(path, { recursive: true, force: true }));
  return path;
}

/** Bytes that cannot be compressed, and are the same for the same seed. */
export function noise(seed: string, sizeBytes: number): Buffer {
  return createCipheriv("aes-256-ctr", hash("sha256", seed, "buffer"), Buffer.alloc(16)).update(
    Buffer.alloc(sizeBytes),
  );
}

/** One chunk for each word: zeros for "0", otherwise a little noise that the word decides. */
export function chunksOf(words: string): Buffer {
  const chunks = words.split(" ").map((word) => Buffer.concat([noise(word, word === "0" ? 0 : 4096)], CHUNK_BYTES));
  return Buffer.concat(chunks);
}

export function aDescription(id: string, more: Partial<BackupDescription> = {}): BackupDescription {
  return {
    id,
    clusterId: "cluster-1",
    project: "default",
    vmId: "vm-1",
    vmName: "db",
    policy: "",
    policyId: "",
    sequence: 1,
    timeMs: 1_000,
    guest: "stopped",
    ...more,
  };
}

/** A backup with one part, `data/file`. */
export async function aRequest(folder: string, id: string, content: Buffer): Promise<WriteRequest> {
  const path = join(folder, `source-${id}`);
  await writeFile(path, content);
  const part = { name: "data/file", kind: "file", sizeBytes: content.length, from: { kind: "file", path } } as const;
  return { description: aDescription(id), settings: `{"of":"${id}"}`, parts: [part] };
}

export async function readPart(
  archive: Archive,
  target: TargetAccess,
  folder: string,
  id: string,
  name = "data/file",
): Promise<Buffer> {
  const path = join(folder, `restored-${randomUUID()}`);
  await archive.restore(target, { id, parts: [{ name, to: { kind: "file", path } }] }, call);
  const content = await readFile(path);
  await rm(path);
  return content;
}

/** As a node does it. */
export async function backUpReading(
  archive: Archive,
  target: TargetAccess,
  id: string,
  { parts, hint, timeMs, guest, commit }: Pick<DiskReading, "parts" | "hint" | "timeMs" | "guest" | "commit">,
): Promise<BackupSummary> {
  const summary = await archive.write(
    target,
    { description: aDescription(id, { timeMs, guest }), settings: "{}", parts, hint },
    call,
  );
  await commit();
  return summary;
}

/** Paths of all files below a folder. */
export async function filesIn(folder: string): Promise<readonly string[]> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true }).catch(() => []);
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .toSorted();
}

export interface StoreRequest {
  readonly method: "get" | "stat" | "put" | "delete" | "list";
  readonly key: string;
}

/** Stands between a job and its target. `proceed` passes the request on. */
export type Intercept = (request: StoreRequest, proceed: () => Promise<unknown>) => Promise<unknown>;

/** An archive in this process, whose requests a test can delay, drop or answer. */
export function interceptedArchive(
  intercept: Intercept,
  {
    clock = createSystemClock({ keepsAlive: true }),
    isRemote,
    ...limits
  }: { clock?: Clock; isRemote?: boolean; chunksInRound?: number } = {},
): Archive {
  async function openStore(location: TargetLocation): Promise<ObjectStore> {
    const store = await openTargetStore(location);
    const pass = <T>(method: StoreRequest["method"], key: string, proceed: () => Promise<T>): Promise<T> =>
      intercept({ method, key }, proceed) as Promise<T>;
    // `isRemote: false` ends a job at the first injected error. A real server's own errors still need their repetition:
    // rclone 1.73 refuses an upload with 500 if another client empties its folder at that moment.
    const put: ObjectStore["put"] = (key, data, signal) =>
      isRemote === false && store.isRemote
        ? useObjects(store, clock, signal).put(key, data)
        : store.put(key, data, signal);
    return {
      ...store,
      isRemote: isRemote ?? store.isRemote,
      get: (key, signal) => pass("get", key, () => store.get(key, signal)),
      stat: (key, signal) => pass("stat", key, () => store.stat(key, signal)),
      put: (key, data, signal) => pass("put", key, () => put(key, data, signal)),
      delete: (key, signal) => pass("delete", key, () => store.delete(key, signal)),
      list: (key, cursor, signal) => pass("list", key, () => store.list(key, cursor, signal)),
    };
  }
  return createDirectArchive({ clock, tasks: strictTasks(), openStore, ...limits });
}

/** Holds the first request with this method and beginning of its key, until `release`. */
export function holdAt(method: StoreRequest["method"], prefix: string) {
  const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let hasHeld = false;
  const intercept: Intercept = async (request, proceed) => {
    if (!hasHeld && request.method === method && request.key.startsWith(prefix)) {
      hasHeld = true;
      reached.resolve();
      await released.promise;
    }
    return proceed();
  };
  return { intercept, reached: reached.promise, release: released.resolve };
}
