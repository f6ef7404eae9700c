/** One bucket in memory, for what no free server has: archive storage, KMS keys and tokens that expire. It checks no signature. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { Secret } from "#base/secret.ts";
import type { S3Location, TargetAccess } from "#model/backup/archive.ts";
import { KEY_TEXT, keyOf } from "./archive-scene.ts";
import { loopbackCertificate, loopbackKey } from "./loopback-certificate.ts";

/** The status, the code and the headers of an error. */
type Refusal = readonly [number, string, Readonly<Record<string, string>>?];

export interface ObjectFate {
  readonly headers?: IncomingHttpHeaders;
  /** GET gets this answer, while HEAD succeeds. */
  readonly refusal?: Refusal;
}

export interface S3Double {
  readonly endpoint: string;
  readonly objects: Map<string, ObjectFate & { readonly body: Buffer }>;
  /** It applies to each chunk that is written. */
  fateOfNewChunks?: ObjectFate;
  refuse?: (request: IncomingMessage) => Refusal | undefined;
  /** The answer for an object that does not exist. Default: 404. */
  missing?: Refusal;
  /** With a list, the bucket keeps versions. The oldest comes first. */
  versions?: StoredVersion[];
  /** The keys whose restore from the archive was requested, with the bodies of the requests. */
  readonly restores: Map<string, string>;
  /** The bucket's clock is this far ahead. */
  aheadMs: number;
}

export interface StoredVersion {
  readonly key: string;
  readonly id: string;
  /** A delete marker has none. */
  readonly body: Buffer | undefined;
  readonly timeMs: number;
  /** Object Lock protects it. */
  isLocked?: boolean;
}

/** Real servers have pages of 1,000. */
const VERSIONS_IN_PAGE = 3;

export async function startS3Double(context: TestContext, protocol: "http" | "https" = "http"): Promise<S3Double> {
  const server =
    protocol === "http" ? createServer() : createHttpsServer({ cert: loopbackCertificate, key: loopbackKey });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  const bucket: S3Double = {
    endpoint: `${protocol}://localhost:${(server.address() as AddressInfo).port}`,
    objects: new Map(),
    restores: new Map(),
    aheadMs: 0,
  };
  server.on("request", (request: IncomingMessage, response: ServerResponse) => {
    answer(bucket, request, response).catch(() => response.destroy());
  });
  return bucket;
}

export function targetIn({ endpoint }: S3Double, more: Partial<S3Location> = {}): TargetAccess {
  const access = { endpoint, reach: "nodes", accessKeyId: "id", secretAccessKey: new Secret("secret") } as const;
  return {
    location: { kind: "s3", bucket: "bucket", prefix: "", ...access, ...more },
    project: "default",
    key: keyOf(KEY_TEXT),
  };
}

async function answer(bucket: S3Double, request: IncomingMessage, response: ServerResponse): Promise<ServerResponse> {
  const { objects } = bucket;
  const body = await buffer(request);
  const { pathname, searchParams } = new URL(request.url ?? "", bucket.endpoint);
  const key = pathname.slice(request.headers.host?.startsWith("bucket.") ? 1 : "/bucket/".length);
  const refuse = ([status, code, headers]: Refusal) =>
    response.writeHead(status, headers).end(`<Error><Code>${code}</Code><Message>It is refused.</Message></Error>`);
  const refusal = bucket.refuse?.(request);
  if (refusal !== undefined) return refuse(refusal);
  const timeMs = Date.now() + bucket.aheadMs;
  const addVersion = (content?: Buffer) => bucket.versions?.push({ key, id: randomUUID(), body: content, timeMs });
  if (searchParams.has("restore")) {
    const isRepeated = bucket.restores.has(key);
    bucket.restores.set(key, body.toString());
    return isRepeated ? refuse([409, "RestoreAlreadyInProgress"]) : response.writeHead(202).end();
  }
  if (searchParams.has("versions")) return response.end(listVersions(bucket.versions ?? [], searchParams));
  if (searchParams.has("versionId")) {
    const version = bucket.versions?.find(({ id }) => id === searchParams.get("versionId"));
    if (request.method === "GET") return version?.body ? response.end(version.body) : refuse([404, "NoSuchVersion"]);
    if (version?.isLocked) return refuse([403, "AccessDenied"]);
    if (version !== undefined) removeVersion(bucket, version);
    return response.writeHead(204).end();
  }
  if (bucket.versions !== undefined) response.setHeader("x-amz-version-id", "some");
  if (request.method === "PUT") {
    addVersion(body);
    const headers = Object.fromEntries(Object.entries(request.headers).filter(([name]) => name.includes("encryption")));
    objects.set(key, { body, headers, ...(key.startsWith("chunks/") && bucket.fateOfNewChunks) });
    return response.writeHead(200, { ...headers, etag: '"not-a-checksum"' }).end();
  }
  if (request.method === "DELETE") {
    objects.delete(key);
    addVersion();
    return response.writeHead(204, bucket.versions ? { "x-amz-delete-marker": "true" } : {}).end();
  }
  if (key === "") {
    const prefix = searchParams.get("prefix") ?? "";
    const names = [...objects.keys()].filter((name) => name.startsWith(prefix) && !name.includes("/", prefix.length));
    const time = `<LastModified>${new Date(timeMs).toISOString()}</LastModified>`;
    const entries = names.map(
      (name) => `<Contents><Key>${name}</Key><Size>${objects.get(name)?.body.length}</Size>${time}</Contents>`,
    );
    return response.end(`<ListBucketResult>${entries.join("")}</ListBucketResult>`);
  }
  const found = objects.get(key);
  if (found === undefined) return refuse(bucket.missing ?? [404, "NoSuchKey"]);
  if (request.method === "GET" && found.refusal !== undefined) return refuse(found.refusal);
  return response.writeHead(200, { ...found.headers, "content-length": found.body.length }).end(found.body);
}

/** The version before it becomes the object. */
export function removeVersion(bucket: S3Double, version: StoredVersion): void {
  const { key } = version;
  bucket.versions = bucket.versions?.filter((other) => other !== version) ?? [];
  const body = bucket.versions.findLast((other) => other.key === key)?.body;
  if (body === undefined) bucket.objects.delete(key);
  else bucket.objects.set(key, { body });
}

function listVersions(versions: readonly StoredVersion[], query: URLSearchParams): string {
  const sorted = versions
    .filter(({ key }) => key.startsWith(query.get("prefix") ?? ""))
    .toReversed()
    .toSorted((left, right) => left.key.localeCompare(right.key));
  const rest = sorted.slice(sorted.findIndex(({ id }) => id === query.get("version-id-marker")) + 1);
  const entries = rest.slice(0, VERSIONS_IN_PAGE).map(({ key, id, body, timeMs }) => {
    const isLatest = sorted.find((other) => other.key === key)?.id === id;
    const fields = `<Key>${key}</Key><VersionId>${id}</VersionId><IsLatest>${isLatest}</IsLatest><LastModified>${new Date(timeMs).toISOString()}</LastModified>`;
    return body ? `<Version>${fields}<Size>${body.length}</Size></Version>` : `<DeleteMarker>${fields}</DeleteMarker>`;
  });
  const last = rest.length > VERSIONS_IN_PAGE ? rest[VERSIONS_IN_PAGE - 1] : undefined;
  const next =
    last && `<NextKeyMarker>${last.key}</NextKeyMarker><NextVersionIdMarker>${last.id}</NextVersionIdMarker>`;
  return `<ListVersionsResult><IsTruncated>${last !== undefined}</IsTruncated>${next ?? ""}${entries.join("")}</ListVersionsResult>`;
}
