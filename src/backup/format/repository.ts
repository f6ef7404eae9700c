/**
 * The chunks and manifests on one target.
 *
 *   blixard-backup.json      format, encryption and project
 *   backups/<id>             manifests; written last, so each stands for a complete backup
 *   chunks/<ab>/<id>         content, by its hash
 *   damaged/<id>             a reader could not use this chunk, so the next backup that has it writes it again
 *   locks/, temporary/
 *
 * The format is ours, because restic must read a whole disk to find its changes. QEMU knows them, and a disk does not
 * shift its data, so chunks at fixed places are enough. Without pack files, a prune only deletes, and never rewrites
 * what a backup needs.
 */
import { randomUUID } from "node:crypto";
import { posix } from "node:path";
import * as z from "zod/mini";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { succeeds } from "#base/waiting.ts";
import { BACKUP_ID, type Claimant, isUnreadableBackup } from "#model/backup/archive.ts";
import { removeVersionsOf } from "../stores/hidden-objects.ts";
import {
  BACKUPS,
  CHUNKS,
  DAMAGED,
  MAXIMUM_OBJECT_BYTES,
  nestedTarget,
  SYSTEM_FOLDER,
  TARGET_FILE,
  targetGone,
  TEMPORARY_FOLDER,
} from "../stores/object-store.ts";
import type { TargetObjects } from "../stores/target-objects.ts";
import { isPaddedSize } from "./chunk-padding.ts";
import { CIPHER, type Codec } from "./codec.ts";
import {
  CHUNK_BYTES,
  CHUNK_ID,
  damagedManifest,
  FORMAT_VERSION,
  ID_BYTES,
  type Manifest,
  type ManifestPart,
  parseManifest,
  placesIn,
  refuseNewer,
  ZEROS,
} from "./manifest.ts";

const FORMAT = "blixard-backup";
const MAXIMUM_SEARCHED_FOLDERS = 500;
const EMPTY_CHUNK = Buffer.alloc(CHUNK_BYTES);

const targetFileSchema = z.looseObject({
  format: z.literal(FORMAT),
  version: z.literal(FORMAT_VERSION),
  encryption: z.enum([CIPHER, "none"]),
  keyCheck: z.optional(z.string()),
  project: z.string(),
  /** The keys are `CLUSTER-ID/PROJECT`, so that an administrator who changes `project` gives the place away. */
  projectIds: z.optional(z.record(z.string(), z.string())),
});
type TargetFile = z.output<typeof targetFileSchema>;

export function chunkKey(id: string): string {
  return `${CHUNKS}/${id.slice(0, 2)}/${id}`;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function manifestKey(id: string): string {
  if (!BACKUP_ID.test(id))
    throw new BlixardError("INVALID_ARGUMENT", `${JSON.stringify(id)} is not the ID of a backup`);
  return `${BACKUPS}/${id}`;
}

export class Repository {
  readonly objects: TargetObjects;
  /** The size of chunks, as the target has them. */
  sentBytes = 0;
  receivedBytes = 0;
  /** An archived chunk can look readable, so only the mark of a reader makes the next backup write it again. */
  marksArchivedChunks = true;
  readonly #codec: Codec;
  readonly #project: string;
  readonly #damaged = new Set<string>();
  /** The target had marks for these at the last `loadDamage`. */
  #marked = new Set<string>();
  readonly #writing = new Map<string, Promise<void>>();

  constructor(objects: TargetObjects, codec: Codec, project: string) {
    this.#project = project;
    this.objects = objects;
    this.#codec = codec;
  }

  /** @throws BlixardError BACKUP_TARGET_UNAVAILABLE unless it is a target, BACKUP_TARGET_TAKEN, BACKUP_KEY_WRONG, BACKUP_TOO_NEW */
  async check(): Promise<TargetFile> {
    const { name } = this.objects;
    const text = (await this.objects.get(TARGET_FILE))?.toString();
    if (text === undefined) throw targetGone(name);
    refuseNewer(name, text);
    const found = matchJson(targetFileSchema, text);
    if (found === undefined) {
      throw new BlixardError("BACKUP_DAMAGED", `${TARGET_FILE} in ${name} is damaged`, {
        hint: "Delete this file, and create the target again with the same key. Its backups stay.",
      });
    }
    if (found.project !== this.#project) throw ofOtherProject(name);
    if (found.keyCheck !== this.#codec.keyCheck) throw wrongKey(name, found.keyCheck, this.#codec.keyCheck);
    return found;
  }

  /** Records the project's ID, unless the place has one for its cluster. */
  async claim(file: TargetFile, { clusterId, projectId }: Claimant): Promise<void> {
    const key = `${clusterId}/${this.#project}`;
    if (file.projectIds?.[key] !== undefined) return;
    const content = { ...file, projectIds: { ...file.projectIds, [key]: projectId } };
    // The target may be read-only.
    await succeeds(this.objects.put(TARGET_FILE, formatTargetFile(content)).then(() => this.objects.flush()));
  }

  /** @returns whether it had to be made a target */
  async prepare(claimant?: Claimant): Promise<boolean> {
    const isNew = (await this.objects.get(TARGET_FILE)) === undefined;
    if (isNew) {
      await this.#refuseOtherBackups(claimant);
      await this.#refuseNesting();
      const { keyCheck } = this.#codec;
      const encryption = keyCheck ? CIPHER : "none";
      const content = { format: FORMAT, version: FORMAT_VERSION, encryption, keyCheck, project: this.#project };
      await this.objects.put(TARGET_FILE, formatTargetFile(content));
      await this.objects.flush();
      // Another request may have made a target meanwhile. At least one of the two then sees the other.
      await this.#refuseNesting().catch(async (error: unknown) => {
        await this.objects.discard(TARGET_FILE);
        throw error;
      });
    }
    const file = await this.check();
    if (claimant === undefined) return isNew;
    const projectId = file.projectIds?.[`${claimant.clusterId}/${this.#project}`];
    if (projectId === undefined && !isNew && !claimant.mayAdopt) throw ofUnknownProject(this.objects.name);
    if (projectId !== undefined && projectId !== claimant.projectId) throw ofEarlierProject(this.objects.name);
    await this.claim(file, claimant);
    return isNew;
  }

  /** The target may have lost only its own file. */
  async #refuseOtherBackups(claimant: Claimant | undefined): Promise<void> {
    const names = (await this.objects.list(BACKUPS)).map(({ name }) => name).filter((name) => BACKUP_ID.test(name));
    let isReadable = false;
    let obstacle: BlixardError | undefined;
    for (const id of names) {
      const manifest = await this.readManifest(id).catch((error: unknown) => {
        // Only a manifest that cannot be decoded says something about the key.
        if (toBlixardError(error).code !== "BACKUP_DAMAGED") obstacle = toBlixardError(error);
      });
      if (manifest?.project === this.#project) {
        if (claimant?.mayAdopt === false) throw ofUnknownProject(this.objects.name);
        return;
      }
      isReadable ||= manifest !== undefined;
    }
    if (isReadable) throw ofOtherProject(this.objects.name);
    if (obstacle !== undefined) throw obstacle;
    if (names.length === 0) return;
    throw new BlixardError("BACKUP_KEY_WRONG", `${this.objects.name} has backups that cannot be read with this key`, {
      hint: "Use the key that they were written with, or another folder or prefix.",
    });
  }

  async #refuseNesting(): Promise<void> {
    const { objects } = this;
    if (await objects.isInOtherTarget()) throw nestedTarget(objects.name, "lies in");
    const paths = [""];
    for (const path of paths) {
      if (path !== "" && (await objects.stat(`${path}/${TARGET_FILE}`)) !== undefined)
        throw nestedTarget(objects.name, "contains");
      // A target that has lost its file has too many objects in these.
      if (/^(?:backups|damaged|chunks\/[0-9a-f]{2})$/.test(path) && (await objects.list(path)).length > 0) continue;
      const folders = await objects.listFolders(path);
      if (folders === undefined || paths.length + folders.length > MAXIMUM_SEARCHED_FOLDERS) {
        throw new BlixardError("BACKUP_TARGET_REFUSED", `${objects.name} has too much other data to become a target`, {
          hint: "Use a new folder or prefix in it.",
        });
      }
      paths.push(...folders.filter((name) => !SYSTEM_FOLDER.test(name)).map((name) => posix.join(path, name)));
    }
  }

  async listBackupIds(): Promise<readonly string[]> {
    const objects = await this.objects.list(BACKUPS);
    // A target that went away must not look empty.
    await this.check();
    return objects.map(({ name }) => name).filter((name) => BACKUP_ID.test(name));
  }

  /** Undefined: there is none. @throws BlixardError BACKUP_DAMAGED, BACKUP_TOO_NEW */
  async readManifest(id: string): Promise<Manifest | undefined> {
    const object = await this.objects.get(manifestKey(id));
    return object && this.decodeManifest(id, object);
  }

  /** @throws as `readManifest` */
  async decodeManifest(id: string, object: Buffer): Promise<Manifest> {
    const content = await this.#codec.decode(manifestKey(id), object, MAXIMUM_OBJECT_BYTES);
    if (content === undefined) throw damagedManifest(id, "its checksum is wrong");
    return parseManifest(id, content.toString());
  }

  /**
   * Reads a manifest that a list has named. A server may have lost its content, and still list it.
   * Undefined: it was deleted meanwhile. @throws as `readManifest`
   */
  async readListedManifest(id: string): Promise<Manifest | undefined> {
    const manifest = await this.readManifest(id);
    if (manifest !== undefined || (await this.objects.stat(manifestKey(id))) === undefined) return manifest;
    throw damagedManifest(id, "the target lists it, but has lost its content");
  }

  /** Rethrows an error unless it is about one object, such as a bad sector, while the target itself works. */
  async tolerateUnreadable(error: unknown): Promise<undefined> {
    if (isUnreadableBackup(error)) return;
    const isReadError = ["BACKUP_TARGET_UNAVAILABLE", "BACKUP_TARGET_REFUSED"].includes(toBlixardError(error).code);
    if (!isReadError) throw error;
    await this.check();
  }

  /** Writes a small object as a backup would, and removes it. */
  async tryWriting(): Promise<void> {
    const key = `${TEMPORARY_FOLDER}/${randomUUID()}`;
    try {
      await this.objects.put(key, Buffer.from(FORMAT));
    } finally {
      await this.objects.discard(key);
    }
  }

  async deleteManifest(id: string): Promise<void> {
    await this.objects.delete(manifestKey(id));
    await removeVersionsOf(this.objects, manifestKey(id));
  }

  /** Lists the backup, after all that it needs is durable. */
  async writeManifest(manifest: Manifest): Promise<void> {
    const key = manifestKey(manifest.id);
    const text = JSON.stringify(manifest);
    parseManifest(manifest.id, text);
    await this.objects.flush();
    await this.objects.put(key, await this.#codec.encode(key, Buffer.from(text)));
    await this.objects.flush();
    if ((await this.readManifest(manifest.id)) === undefined) throw this.#notKept(key);
  }

  /** Call it before chunks are written. Resolves with the IDs of the chunks that are marked now. */
  async loadDamage(): Promise<ReadonlySet<string>> {
    const marked = (await this.objects.list(DAMAGED)).map(({ name }) => name).filter((name) => CHUNK_ID.test(name));
    for (const id of marked) this.#damaged.add(id);
    this.#marked = new Set(marked);
    return new Set(marked);
  }

  /** Removes the mark of a chunk that no backup needs, once a prune has removed the chunk. */
  async forgetDamage(id: string): Promise<void> {
    // The target may be read-only.
    if ((await this.objects.stat(chunkKey(id))) === undefined) await succeeds(this.objects.delete(`${DAMAGED}/${id}`));
  }

  /** Every restore needs this file. If it was restored from an archive for a while, it would return there. */
  async keepTargetFileReadable(): Promise<void> {
    if ((await this.objects.stat(TARGET_FILE))?.isReadable !== false) return;
    const content = await this.objects.get(TARGET_FILE);
    if (content !== undefined) await this.objects.put(TARGET_FILE, content);
  }

  /** Returns whether a restore could read the chunk, as far as that shows without its content. */
  async hasUsableChunk(id: string): Promise<boolean> {
    if (id === ZEROS) return true;
    const found = this.#damaged.has(id) ? undefined : await this.objects.stat(chunkKey(id));
    return found !== undefined && found.isReadable && isPaddedSize(found.sizeBytes);
  }

  /** The caller must hold the lock of a backup. @returns its ID */
  async writeChunk(content: Buffer): Promise<string> {
    if (content.equals(EMPTY_CHUNK.subarray(0, content.length))) return ZEROS;
    const id = this.#codec.idOf(content);
    const writing = this.#writing.get(id) ?? this.#ensureChunk(id, content).finally(() => this.#writing.delete(id));
    this.#writing.set(id, writing);
    await writing;
    return id;
  }

  async #ensureChunk(id: string, content: Buffer): Promise<void> {
    if (await this.hasUsableChunk(id)) return;
    const key = chunkKey(id);
    const object = await this.#codec.encode(key, content, { isPadded: true });
    await this.objects.putChunk(key, object);
    const stored = await this.objects.stat(key);
    // A bucket may archive new objects at once. Reading the chunk then fails with the reason.
    if (stored?.isReadable === false) await this.readChunk(id, content.length);
    // Another backup may have written the same content, with another release of the compressor. So sizes may differ.
    if (stored?.sizeBytes !== object.length && !(await succeeds(this.readChunk(id, content.length)))) {
      await this.check();
      throw this.#notKept(key);
    }
    this.sentBytes += object.length;
    this.#marked.delete(id);
    if (this.#damaged.delete(id)) await this.objects.delete(`${DAMAGED}/${id}`);
  }

  /** The content is verified, and must not be changed. @throws BlixardError BACKUP_DAMAGED */
  async readChunk(id: string, length: number): Promise<Buffer> {
    if (id === ZEROS) return EMPTY_CHUNK.subarray(0, length);
    const key = chunkKey(id);
    // A chunk can look fine although its content is lost, as with a bad sector. A needless mark costs one upload.
    const mark = `${DAMAGED}/${id}`;
    // Each scrub reads the marked chunks, and a bucket with versions would keep every further mark.
    const isMarked = this.#marked.has(id);
    const object = await this.objects.getChunk(key).catch(async (error: unknown) => {
      const isSpared = !this.marksArchivedChunks && toBlixardError(error).code === "BACKUP_ARCHIVED";
      if (!isMarked && !isSpared) await this.objects.tryMark(mark);
      throw error;
    });
    if (object === undefined) {
      await this.check();
      if (!isMarked) await this.objects.tryMark(mark);
      throw damagedChunk(`${key} is missing`);
    }
    this.receivedBytes += object.length;
    const content = await this.#decodeChunk(id, object, length);
    if (content !== undefined) return content;
    this.#damaged.add(id);
    // The target may be read-only.
    if (!isMarked) await succeeds(this.objects.put(mark, Buffer.alloc(0)));
    throw damagedChunk(`${key} has the wrong checksum`);
  }

  async #decodeChunk(id: string, object: Buffer, length: number): Promise<Buffer | undefined> {
    const content = await this.#codec.decode(chunkKey(id), object, length);
    return content?.length === length && this.#codec.idOf(content) === id ? content : undefined;
  }

  /** The IDs of the chunks in one page of a part. @throws BlixardError BACKUP_DAMAGED */
  async readPage({ sizeBytes, pages }: ManifestPart, page: number): Promise<readonly string[]> {
    const { length } = placesIn(sizeBytes, page);
    return idsIn(await this.readChunk(pages[page] ?? "", length * ID_BYTES));
  }

  /** Works like `readPage`, with an object that the caller has read. Returns undefined if it is damaged. */
  async decodePage(
    { sizeBytes, pages }: ManifestPart,
    page: number,
    object: Buffer,
  ): Promise<readonly string[] | undefined> {
    const content = await this.#decodeChunk(pages[page] ?? "", object, placesIn(sizeBytes, page).length * ID_BYTES);
    return content && idsIn(content);
  }

  /** @returns its ID */
  writePage(ids: readonly string[]): Promise<string> {
    return this.writeChunk(Buffer.from(ids.join(""), "hex"));
  }

  #notKept(key: string): BlixardError {
    return new BlixardError("BACKUP_TARGET_REFUSED", `${this.objects.name} accepted ${key}, but did not keep it`, {
      hint: "Check the target. It must show every write to the next read, without a cache in between.",
    });
  }
}

function idsIn(page: Buffer): readonly string[] {
  const length = page.length / ID_BYTES;
  return Array.from({ length }, (_, index) => page.toString("hex", index * ID_BYTES, (index + 1) * ID_BYTES));
}

function damagedChunk(problem: string): BlixardError {
  return new BlixardError("BACKUP_DAMAGED", `the backup is damaged: ${problem}`, {
    hint: "Use another backup. `blixard backup verify` finds all damaged chunks, and the next backup of a VM or a volume that still has their data repairs them.",
  });
}

function ofOtherProject(name: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_TAKEN", `${name} belongs to another project`, {
    hint: `Use another folder or prefix. To restore from it, create the target in the project that ${TARGET_FILE} names there.`,
  });
}

function ofEarlierProject(name: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_TAKEN", `${name} belongs to an earlier project with this name`, {
    hint: `Use another folder or prefix. To give its backups to this project, remove "projectIds" from ${TARGET_FILE} there, and create the target as an admin of the cluster.`,
  });
}

function ofUnknownProject(name: string): BlixardError {
  return new BlixardError("BACKUP_TARGET_TAKEN", `${name} may belong to another project with this name`, {
    hint: "Use another folder. To restore from this one, ask an admin of the cluster to create the target.",
  });
}

function formatTargetFile(content: object): Buffer {
  return Buffer.from(`${JSON.stringify(content, null, 2)}\n`);
}

function wrongKey(name: string, wanted: string | undefined, given: string | undefined): BlixardError {
  if (wanted === undefined) {
    return new BlixardError("BACKUP_KEY_WRONG", `${name} is not encrypted, but a key was given`, {
      hint: "Use it without a key, or use another folder or prefix for encrypted backups.",
    });
  }
  const problem = given === undefined ? "is encrypted, but no key was given" : "is encrypted with another key";
  return new BlixardError("BACKUP_KEY_WRONG", `${name} ${problem}`, {
    hint: "Use the key file that the target was created with.",
  });
}
