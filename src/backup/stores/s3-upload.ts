/**
 * Writes objects so that a failed upload never harms a stored one. S3 promises that, but `rclone serve s3` 1.73 deletes
 * the object (rclone#9718). An upload that has stalled can fail long after its repetition was confirmed, so no check
 * would notice. Such a server gets each upload under a name of its own, and then copies it. A request to copy has no
 * body that could stall.
 *
 * Such a server is found by a test, not by its name: a job sends one upload with a wrong checksum. Other servers are
 * spared the further requests.
 */
import { hash, randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import {
  CopyObjectCommand,
  DeleteObjectCommand,
  HeadObjectCommand,
  PutObjectCommand,
  type S3Client,
} from "@aws-sdk/client-s3";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import type { S3Location } from "#model/backup/archive.ts";
import { NAME_INTERVAL_MS, type ObjectStore, TEMPORARY_FOLDER } from "./object-store.ts";
import { replyOf } from "./s3-errors.ts";

const PROBE = Buffer.from("probe");
const MAXIMUM_PROBE_WAITS = 3;

/** The function throws the client's errors, and BlixardError BACKUP_TARGET_REFUSED. */
export function createUpload(
  client: S3Client,
  { bucket: Bucket, endpoint, sse, sseKmsKeyId }: S3Location,
  pathOf: (key: string) => string,
): ObjectStore["put"] {
  const encryption = { ServerSideEncryption: sse, SSEKMSKeyId: sseKmsKeyId };
  // Amazon needs no probe.
  let isAtomic = endpoint === undefined ? Promise.resolve(true) : undefined;

  async function put(Key: string, Body: Buffer, abortSignal: AbortSignal, ContentMD5 = hash("md5", Body, "base64")) {
    const command = new PutObjectCommand({ Bucket, Key, Body, ContentMD5, ...encryption });
    const reply = await client.send(command, { abortSignal });
    if (sse === undefined || Body.length === 0 || reply.ServerSideEncryption !== undefined) return;
    throw new BlixardError("BACKUP_TARGET_REFUSED", "the S3 server ignores the request for server-side encryption", {
      hint: "Set up encryption on the server, or use the target without `--sse`.",
    });
  }

  async function withTemporary<T>(body: Buffer, abortSignal: AbortSignal, use: (path: string) => Promise<T>) {
    const Key = pathOf(`${TEMPORARY_FOLDER}/${randomUUID()}`);
    try {
      await put(Key, body, abortSignal);
      return await use(Key);
    } finally {
      // A prune removes what is left.
      await succeeds(client.send(new DeleteObjectCommand({ Bucket, Key }), { abortSignal }));
    }
  }

  /** A repetition of the whole probe would write another name twice, and meet a limit on that again. */
  async function putDamaged(Key: string, signal: AbortSignal, waits = 0): Promise<void> {
    try {
      await put(Key, PROBE, signal, hash("md5", "", "base64"));
    } catch (error) {
      const { status } = replyOf(error);
      if ([429, 503].includes(status) && waits < MAXIMUM_PROBE_WAITS) {
        await delay(NAME_INTERVAL_MS, undefined, { signal });
        return putDamaged(Key, signal, waits + 1);
      }
      // After these errors, the server may not have read the upload.
      if ([0, 408, 429].includes(status) || status > 500) throw error;
    }
  }

  /** Returns whether an object outlives an upload that fails because of a wrong checksum. */
  function probe(abortSignal: AbortSignal): Promise<boolean> {
    return withTemporary(PROBE, abortSignal, async (Key) => {
      await putDamaged(Key, abortSignal);
      const found = await client
        .send(new HeadObjectCommand({ Bucket, Key }), { abortSignal })
        .catch((error: unknown) => {
          // A key that may list only a prefix gets 403 for a missing object.
          if (![403, 404].includes(replyOf(error).status)) throw error;
        });
      return found?.ContentLength === PROBE.length;
    });
  }

  return async (key, body, abortSignal) => {
    const Key = pathOf(key);
    if (body.length === 0) return put(Key, body, abortSignal);
    isAtomic ??= probe(abortSignal).catch((error: unknown) => {
      isAtomic = undefined;
      throw error;
    });
    if (await isAtomic) return put(Key, body, abortSignal);
    await withTemporary(body, abortSignal, (source) => {
      const command = new CopyObjectCommand({ Bucket, Key, CopySource: `${Bucket}/${source}`, ...encryption });
      return client.send(command, { abortSignal });
    });
  };
}
