/**
 * A target in an S3 bucket. It sends only what all servers understand: whole buffers with Content-MD5, and none of the
 * newer checksums. It ignores ETags, which are not checksums with server-side encryption. The credentials are always the
 * target's own, never those of the node's environment.
 */
import { Readable } from "node:stream";
import {
  DeleteObjectCommand,
  GetObjectCommand,
  HeadObjectCommand,
  type HeadObjectOutput,
  ListObjectsV2Command,
  RestoreObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { BlixardError } from "#base/errors.ts";
import type { S3Location } from "#model/backup/archive.ts";
import { guardEndpoint } from "./endpoint-guard.ts";
import { MAXIMUM_OBJECT_BYTES, type ObjectStore, TARGET_FILE, tooLarge } from "./object-store.ts";
import { regionNamedBy, replyOf, toTargetError } from "./s3-errors.ts";
import { createUpload } from "./s3-upload.ts";
import { createVersions } from "./s3-versions.ts";

/** GLACIER_IR is not one of them: it can be read at once. */
const ARCHIVE_CLASSES: ReadonlySet<string> = new Set(["GLACIER", "DEEP_ARCHIVE"]);
const UNARCHIVED_DAYS = 30;
const MAXIMUM_READABLE_GROUPS = 100;

export function createS3Store(location: S3Location): ObjectStore {
  const { bucket: Bucket, prefix, endpoint, accessKeyId, secretAccessKey } = location;
  const { sessionToken, addressing = endpoint === undefined ? "virtual" : "path" } = location;
  const name = `s3://${Bucket}/${prefix}`;
  const agent = {
    keepAlive: true,
    proxyEnv: process.env,
    ...(endpoint === undefined ? {} : guardEndpoint(endpoint, location)),
  };
  let { region = "us-east-1" } = location;
  const client = new S3Client({
    region: async () => region,
    ...(endpoint === undefined ? {} : { endpoint }),
    forcePathStyle: addressing === "path",
    ignoreConfiguredEndpointUrls: true,
    credentials: {
      accessKeyId,
      secretAccessKey: secretAccessKey.reveal(),
      ...(sessionToken && { sessionToken: sessionToken.reveal() }),
    },
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    expectContinueHeader: false,
    // The caller repeats requests, because it must know of each one that failed.
    maxAttempts: 1,
    requestHandler: { httpAgent: agent, httpsAgent: agent },
  });
  // The library's own way to follow a bucket to its region forgets it, and so would send each upload twice.
  client.middlewareStack.add(
    (next) => async (request) => {
      const tried = region;
      try {
        return await next(request);
      } catch (error) {
        const named = regionNamedBy(error);
        if (named === undefined || named === tried) throw error;
        region = named;
        return await next(request);
      }
    },
    { step: "initialize" },
  );
  const pathOf = (key: string): string => (prefix === "" ? key : `${prefix}/${key}`);
  const objectAt = (key: string) => ({ Bucket, Key: pathOf(key) });
  const fail = (error: unknown, key?: string): never => {
    throw toTargetError(error, name, key);
  };
  const unlessMissing = (error: unknown, key?: string): undefined => {
    const { status, code } = replyOf(error);
    return status === 404 && code !== "NoSuchBucket" ? undefined : fail(error, key);
  };
  const upload = createUpload(client, location, pathOf);
  /** Pairs of a storage class and a KMS key, of which an object could be read. */
  const readableGroups = new Set<string>();

  /** Ceph and Amazon answer 403 for a missing object if the key may list only a prefix. Such a list tells them apart. */
  async function isHiddenAsDenied(key: string, refusal: unknown, abortSignal: AbortSignal): Promise<boolean> {
    const { status, code } = replyOf(refusal);
    if (status !== 403 || code !== "AccessDenied") return false;
    const Prefix = pathOf(key);
    // A name sorts before all longer ones that begin with it.
    const command = new ListObjectsV2Command({ Bucket, Prefix, Delimiter: "/", MaxKeys: 1 });
    const { Contents = [], IsTruncated } = await client.send(command, { abortSignal }).catch(fail);
    return Contents[0] === undefined ? IsTruncated !== true : Contents[0].Key !== Prefix;
  }

  async function get(key: string, abortSignal: AbortSignal, VersionId?: string): Promise<Buffer | undefined> {
    const command = new GetObjectCommand({ ...objectAt(key), VersionId });
    const reply = await client
      .send(command, { abortSignal })
      .catch(async (error: unknown) =>
        (await isHiddenAsDenied(key, error, abortSignal)) ? undefined : unlessMissing(error, key),
      );
    return reply && (await readBody(reply.Body, key, abortSignal).catch(fail));
  }

  async function isReadable(key: string, head: HeadObjectOutput, signal: AbortSignal): Promise<boolean> {
    const { StorageClass = "STANDARD", SSEKMSKeyId, ArchiveStatus, Restore } = head;
    if (ARCHIVE_CLASSES.has(StorageClass) || ArchiveStatus !== undefined || Restore !== undefined) return false;
    const group = `${StorageClass} ${SSEKMSKeyId}`;
    if ((StorageClass === "STANDARD" && SSEKMSKeyId === undefined) || readableGroups.has(group)) return true;
    // Other providers have other names for their archives, and HEAD also succeeds with a KMS key that is disabled.
    const content = await get(key, signal).catch((error: unknown) => {
      if (toTargetError(error, name).code === "BACKUP_TARGET_UNAVAILABLE") throw error;
    });
    if (content !== undefined && readableGroups.size < MAXIMUM_READABLE_GROUPS) readableGroups.add(group);
    return content !== undefined;
  }

  return {
    name,
    isRemote: true,
    get,
    async stat(key, abortSignal) {
      const command = new HeadObjectCommand(objectAt(key));
      const head = await client.send(command, { abortSignal }).catch(async (error: unknown) => {
        // The answer to HEAD has no body, so only GET says why it is refused.
        const isMissing = [400, 403].includes(replyOf(error).status) && (await get(key, abortSignal)) === undefined;
        return isMissing ? undefined : unlessMissing(error);
      });
      return head && { sizeBytes: head.ContentLength ?? 0, isReadable: await isReadable(key, head, abortSignal) };
    },
    put: (key, data, signal) => upload(key, data, signal).catch(fail),
    async delete(key, abortSignal) {
      await client.send(new DeleteObjectCommand(objectAt(key)), { abortSignal }).catch(unlessMissing);
    },
    versions: createVersions(client, { name, bucket: Bucket, pathOf }),
    async unarchive(key, abortSignal) {
      const { ArchiveStatus } = await client.send(new HeadObjectCommand(objectAt(key)), { abortSignal }).catch(fail);
      // Intelligent-Tiering moves the object back, and refuses a period.
      const RestoreRequest = ArchiveStatus === undefined ? { Days: UNARCHIVED_DAYS } : {};
      const command = new RestoreObjectCommand({ ...objectAt(key), RestoreRequest });
      await client.send(command, { abortSignal }).catch((error: unknown) => {
        if (replyOf(error).code !== "RestoreAlreadyInProgress") fail(error, key);
      });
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
