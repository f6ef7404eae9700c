/** The versions of the objects in a bucket. It needs the rights s3:ListBucketVersions and s3:DeleteObjectVersion. */
import {
  DeleteObjectCommand,
  ListObjectVersionsCommand,
  type ObjectVersion as ListedVersion,
  type S3Client,
} from "@aws-sdk/client-s3";
import { BlixardError } from "#base/errors.ts";
import type { ObjectVersion, ObjectVersions } from "./object-store.ts";
import { replyOf, toTargetError } from "./s3-errors.ts";

export interface BucketPlace {
  readonly name: string;
  readonly bucket: string;
  readonly pathOf: (key: string) => string;
}

export function createVersions(client: S3Client, { name, bucket: Bucket, pathOf }: BucketPlace): ObjectVersions {
  let evidence: ReturnType<ObjectVersions["evidence"]> = "none";
  // Asking the bucket for its setting would need one more right.
  client.middlewareStack.add(
    (next) => async (request) => {
      const reply = await next(request);
      if ("DeleteMarker" in reply.output && reply.output.DeleteMarker === true) evidence = "markers";
      else if (evidence === "none" && "VersionId" in reply.output && reply.output.VersionId) evidence = "versions";
      return reply;
    },
    { step: "initialize" },
  );

  function versionOf(listed: ListedVersion, isMarker: boolean): readonly ObjectVersion[] {
    const { Key = "", VersionId: id, IsLatest, Size: sizeBytes = 0, LastModified } = listed;
    // A deletion without the ID would only add a marker.
    if (!id || !Key.startsWith(pathOf(""))) return [];
    const [key, modifiedMs] = [Key.slice(pathOf("").length), LastModified?.getTime() ?? Number.NaN];
    return [{ key, id, isMarker, isLatest: IsLatest === true, sizeBytes, modifiedMs }];
  }

  return {
    evidence: () => evidence,
    async list(prefix, cursor, abortSignal) {
      const from = { KeyMarker: cursor?.key, VersionIdMarker: cursor?.id };
      const command = new ListObjectVersionsCommand({ Bucket, Prefix: pathOf(prefix), ...from });
      const reply = await client.send(command, { abortSignal }).catch((error: unknown) => {
        throw toTargetError(error, name);
      });
      const { Versions = [], DeleteMarkers = [], NextKeyMarker: key = "", NextVersionIdMarker: id } = reply;
      const next = reply.IsTruncated === true ? { key, id } : undefined;
      if (next !== undefined && (key === "" || (key === cursor?.key && id === cursor.id)))
        throw new BlixardError("BACKUP_TARGET_REFUSED", `${name} does not continue its list of versions`);
      const markers = DeleteMarkers.flatMap((marker) => versionOf(marker, true));
      return { versions: [...Versions.flatMap((version) => versionOf(version, false)), ...markers], next };
    },
    async remove(key, VersionId, abortSignal) {
      const command = new DeleteObjectCommand({ Bucket, Key: pathOf(key), VersionId });
      await client.send(command, { abortSignal }).catch((error: unknown) => {
        if (replyOf(error).status !== 404) throw toTargetError(error, name);
      });
    },
  };
}
