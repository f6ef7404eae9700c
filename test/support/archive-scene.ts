/** Targets, data and requests for tests of backups. */
import { createCipheriv, hash, randomUUID } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { Archive, ArchiveCall, WriteRequest } from "#backup/archive.ts";
import { CHUNK_BYTES } from "#backup/format/manifest.ts";
import { Secret } from "#base/secret.ts";
import type { BackupDescription, BackupSummary, TargetAccess } from "#model/backup/archive.ts";
import type { DiskReading } from "#runtime/disk-backups.ts";

export const call: ArchiveCall = { signal: new AbortController().signal };

export function keyOf(text: string): Secret {
  return new Secret(Buffer.from(text).toString("base64"));
}

export const KEY_TEXT = "a key for tests, long enough for a target";

export function folderTarget(path: string): TargetAccess {
  return { location: { kind: "folder", path }, key: keyOf(KEY_TEXT) };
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
