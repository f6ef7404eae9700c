/**
 * The manifest of a backup. Each part is cut into chunks; their IDs are in pages, which are stored as chunks too. So a
 * manifest stays small, and equal lists are stored once. Pure.
 */
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson, parseJson } from "#base/json.ts";
import type { BackupSummary } from "#model/backup/archive.ts";

/** The format version of the target and of each manifest. */
export const FORMAT_VERSION = 1;
export const CHUNK_BYTES = 2 * 2 ** 20;
export const CHUNKS_IN_PAGE = 2048;
export const ID_BYTES = 32;
export const CHUNK_ID = /^[0-9a-f]{64}$/;
/** Stands for a chunk that has only zeros. It is not stored. A page of such chunks is one itself. */
export const ZEROS = "00".repeat(ID_BYTES);

const bytes = z.int().check(z.gte(0));

const partSchema = z
  .object({
    name: z.string(),
    kind: z.enum(["disk", "file"]),
    sizeBytes: bytes,
    sha256: z.optional(z.string()),
    pages: z.array(z.string().check(z.regex(CHUNK_ID))),
  })
  .check(z.refine(({ sizeBytes, pages }) => pages.length === Math.ceil(chunkCountOf(sizeBytes) / CHUNKS_IN_PAGE)));

const manifestSchema = z.object({
  version: z.literal(FORMAT_VERSION),
  id: z.string(),
  clusterId: z.string(),
  project: z.string(),
  vmId: z.string(),
  vmName: z.string(),
  policy: z.string(),
  policyId: z.string(),
  series: z.optional(z.string()),
  sequence: z.int().check(z.gte(0)),
  timeMs: z.number(),
  guest: z.enum(["frozen", "running", "stopped", "none"]),
  dataBytes: bytes,
  readBytes: bytes,
  addedBytes: bytes,
  durationMs: z.number(),
  mark: z.optional(z.string()),
  settings: z.string(),
  parts: z.array(partSchema),
});

export const summarySchema = z.extend(z.omit(manifestSchema, { version: true, mark: true, settings: true }), {
  parts: z.array(z.object({ name: z.string(), kind: z.enum(["disk", "file"]), sizeBytes: bytes })),
});

export type Manifest = z.output<typeof manifestSchema>;
export type ManifestPart = z.output<typeof partSchema>;

/** @throws BlixardError BACKUP_TOO_NEW, BACKUP_DAMAGED */
export function parseManifest(id: string, text: string): Manifest {
  refuseNewer(`backup ${id}`, text);
  const manifest = parseJson(manifestSchema, text, (problem) => damagedManifest(id, problem));
  if (manifest.id !== id) throw damagedManifest(id, "it belongs to another backup");
  return manifest;
}

/** @throws BlixardError BACKUP_TOO_NEW if the JSON has a later `version` */
export function refuseNewer(what: string, text: string): void {
  const version = matchJson(z.object({ version: z.number() }), text)?.version ?? 0;
  if (version <= FORMAT_VERSION) return;
  const message = `${what} was written by a newer release: it has format ${version}, and this release reads ${FORMAT_VERSION}`;
  throw new BlixardError("BACKUP_TOO_NEW", message, { hint: "Upgrade Blixard on this node." });
}

export function damagedManifest(id: string, problem: string): BlixardError {
  return new BlixardError("BACKUP_DAMAGED", `the manifest of backup ${id} is damaged: ${problem}`, {
    hint: "Use another backup, and delete this one.",
  });
}

/** The schema leaves out the other fields. */
export function summaryOf(manifest: Manifest): BackupSummary {
  return summarySchema.parse(manifest);
}

export function chunkCountOf(sizeBytes: number): number {
  return Math.ceil(sizeBytes / CHUNK_BYTES);
}

export interface ChunkPlace {
  /** The chunk's position in its part. */
  readonly index: number;
  readonly offset: number;
  readonly length: number;
}

/** The chunks that one page lists. Only the last chunk of a part may be shorter. */
export function placesIn(sizeBytes: number, page: number): readonly ChunkPlace[] {
  const first = page * CHUNKS_IN_PAGE;
  return Array.from({ length: Math.min(CHUNKS_IN_PAGE, chunkCountOf(sizeBytes) - first) }, (_, inPage) => {
    const offset = (first + inPage) * CHUNK_BYTES;
    return { index: first + inPage, offset, length: Math.min(CHUNK_BYTES, sizeBytes - offset) };
  });
}
