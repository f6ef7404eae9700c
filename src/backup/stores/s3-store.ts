/**
 * A target in an S3 bucket. It sends only what all servers understand: whole buffers with Content-MD5, and none of the
 * newer checksums. The credentials are always the target's own, never those of the node's environment.
 */
import { hash } from "node:crypto";
import { Readable } from "node:stream";
import {
  DeleteObjectCommand,
  GetObjectCommand,
  HeadObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { BlixardError } from "#base/errors.ts";
import type { TargetLocation } from "#model/backup/archive.ts";
import { guardEndpoint } from "./endpoint-guard.ts";
import { MAXIMUM_OBJECT_BYTES, type ObjectStore, TARGET_FILE, tooLarge } from "./object-store.ts";

type S3Location = Extract<TargetLocation, { kind: "s3" }>;

export function createS3Store(location: S3Location): ObjectStore {
  const { bucket: Bucket, prefix, endpoint, region = "us-east-1", accessKeyId, secretAccessKey } = location;
  const name = `s3://${Bucket}/${prefix}`;
  const agent = {
    keepAlive: true,
    proxyEnv: process.env,
    ...(endpoint === undefined ? {} : guardEndpoint(endpoint, location)),
  };
  const client = new S3Client({
    region,
    followRegionRedirects: endpoint === undefined,
    ...(endpoint === undefined ? {} : { endpoint, forcePathStyle: true }),
    ignoreConfiguredEndpointUrls: true,
    credentials: { accessKeyId, secretAccessKey: secretAccessKey.reveal() },
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    expectContinueHeader: false,
    // The caller repeats requests, because it must know of each one that failed.
    maxAttempts: 1,
    requestHandler: { httpAgent: agent, httpsAgent: agent },
  });
  const pathOf = (key: string): string => (prefix === "" ? key : `${prefix}/${key}`);
  const objectAt = (key: string) => ({ Bucket, Key: pathOf(key) });
  const fail = (error: unknown): never => {
    throw toTargetError(error, name);
  };
  const unlessMissing = (error: unknown): undefined => {
    const { status, code } = replyOf(error);
    return status === 404 && code !== "NoSuchBucket" ? undefined : fail(error);
  };

  return {
    name,
    isRemote: true,
    async get(key, abortSignal) {
      const reply = await client.send(new GetObjectCommand(objectAt(key)), { abortSignal }).catch(unlessMissing);
      return reply && (await readBody(reply.Body, key, abortSignal).catch(fail));
    },
    async sizeOf(key, abortSignal) {
      const reply = await client.send(new HeadObjectCommand(objectAt(key)), { abortSignal }).catch(unlessMissing);
      return reply && (reply.ContentLength ?? 0);
    },
    async put(key, Body, abortSignal) {
      const command = new PutObjectCommand({ ...objectAt(key), Body, ContentMD5: hash("md5", Body, "base64") });
      await client.send(command, { abortSignal }).catch(fail);
    },
    async delete(key, abortSignal) {
      await client.send(new DeleteObjectCommand(objectAt(key)), { abortSignal }).catch(unlessMissing);
    },
    async list(folder, ContinuationToken, abortSignal) {
      const Prefix = pathOf(folder === "" ? "" : `${folder}/`);
      const command = new ListObjectsV2Command({ Bucket, Prefix, Delimiter: "/", ContinuationToken });
      const reply = await client.send(command, { abortSignal }).catch(fail);
      const next = reply.IsTruncated === true ? reply.NextContinuationToken : undefined;
      // A part of a list must never count as all of it.
      if (reply.IsTruncated === true && [undefined, "", ContinuationToken].includes(next)) {
        throw new BlixardError("BACKUP_TARGET_REFUSED", `${name} does not continue its list of ${folder}`);
      }
      const objects = (reply.Contents ?? []).map(({ Key = "", Size = 0, LastModified }) => ({
        name: Key.slice(Prefix.length),
        sizeBytes: Size,
        modifiedMs: LastModified?.getTime() ?? Number.NaN,
      }));
      const folders = (reply.CommonPrefixes ?? []).map(({ Prefix: path = "" }) => path.slice(Prefix.length, -1));
      return { objects, folders, next };
    },
    async isInOtherTarget(abortSignal) {
      const parts = prefix === "" ? [] : prefix.split("/");
      for (const length of parts.keys()) {
        const command = new HeadObjectCommand({ Bucket, Key: [...parts.slice(0, length), TARGET_FILE].join("/") });
        // Credentials may be limited to the prefix. The bucket's owner has then given it out.
        const found = await client
          .send(command, { abortSignal })
          .catch((error: unknown) => (replyOf(error).status === 403 ? undefined : unlessMissing(error)));
        if (found !== undefined) return true;
      }
      return false;
    },
    flush: async () => {},
    [Symbol.dispose]: () => client.destroy(),
  };
}

async function readBody(body: unknown, key: string, signal: AbortSignal): Promise<Buffer> {
  if (!(body instanceof Readable)) throw new Error(`the reply for ${key} has no body`);
  const pieces: Buffer[] = [];
  let sizeBytes = 0;
  for await (const piece of body as AsyncIterable<Buffer>) {
    signal.throwIfAborted();
    sizeBytes += piece.length;
    if (sizeBytes > MAXIMUM_OBJECT_BYTES) throw tooLarge(key);
    pieces.push(piece);
  }
  return Buffer.concat(pieces);
}

function replyOf(error: unknown): { readonly status: number | undefined; readonly code: string } {
  const { $metadata, name = "" } = error as { $metadata?: { httpStatusCode?: number }; name?: string };
  return { status: $metadata?.httpStatusCode, code: name };
}

function toTargetError(cause: unknown, name: string): BlixardError {
  if (cause instanceof BlixardError) return cause;
  const { status = 0, code } = replyOf(cause);
  if (status === 507 || /Quota|StorageFull|InsufficientStorage/i.test(code)) {
    const hint = "Delete backups that you no longer need, or raise the bucket's quota.";
    return new BlixardError("BACKUP_TARGET_FULL", `there is no space left in ${name}`, { cause, hint });
  }
  const isPassing = [408, 409, 429].includes(status) || /^(?:RequestTimeout|BadDigest|IncompleteBody)$/.test(code);
  if (status >= 300 && status < 500 && !isPassing) {
    const hint =
      code === "NoSuchBucket"
        ? "Create the bucket, or correct its name."
        : "Check the endpoint, the region and the access key. The key must be allowed to list, get, put and delete objects.";
    return new BlixardError("BACKUP_TARGET_REFUSED", `${name} refused a request (${status} ${code})`, { cause, hint });
  }
  const hint = "Check that the server runs and has free space, and that the node can reach it.";
  const message = status >= 300 ? `${name} could not serve a request (${status} ${code})` : `cannot reach ${name}`;
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", message, { cause, hint });
}
