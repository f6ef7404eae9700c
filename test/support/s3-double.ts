/** One bucket in memory, for what no free server has: archive storage, KMS keys and tokens that expire. It checks no signature. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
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
  /** Deletions return a delete marker. */
  keepsVersions?: boolean;
}

export async function startS3Double(context: TestContext, protocol: "http" | "https" = "http"): Promise<S3Double> {
  const server =
    protocol === "http" ? createServer() : createHttpsServer({ cert: loopbackCertificate, key: loopbackKey });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  const bucket: S3Double = {
    endpoint: `${protocol}://localhost:${(server.address() as AddressInfo).port}`,
    objects: new Map(),
  };
  server.on("request", (request: IncomingMessage, response: ServerResponse) => {
    answer(bucket, request, response).catch(() => response.destroy());
  });
  return bucket;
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
  if (request.method === "PUT") {
    const headers = Object.fromEntries(Object.entries(request.headers).filter(([name]) => name.includes("encryption")));
    objects.set(key, { body, headers, ...(key.startsWith("chunks/") && bucket.fateOfNewChunks) });
    return response.writeHead(200, { ...headers, etag: '"not-a-checksum"' }).end();
  }
  if (request.method === "DELETE") {
    objects.delete(key);
    return response.writeHead(204, bucket.keepsVersions ? { "x-amz-delete-marker": "true" } : {}).end();
  }
  if (key === "") {
    const prefix = searchParams.get("prefix") ?? "";
    const names = [...objects.keys()].filter((name) => name.startsWith(prefix) && !name.includes("/", prefix.length));
    const time = `<LastModified>${new Date().toISOString()}</LastModified>`;
    const entries = names.map((name) => `<Contents><Key>${name}</Key>${time}</Contents>`);
    return response.end(`<ListBucketResult>${entries.join("")}</ListBucketResult>`);
  }
  const found = objects.get(key);
  if (found === undefined) return refuse(bucket.missing ?? [404, "NoSuchKey"]);
  if (request.method === "GET" && found.refusal !== undefined) return refuse(found.refusal);
  return response.writeHead(200, { ...found.headers, "content-length": found.body.length }).end(found.body);
}
