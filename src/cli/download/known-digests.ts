/**
 * Remembers the digest of what was downloaded from an address, so that an unchanged file need not be downloaded again to
 * compare it. Only a strong ETag says that a file is unchanged. A date and a size do not: reproducible builds give all
 * their files one date, and raw disks have one size.
 */
import { hash } from "node:crypto";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { dirname, join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { type Environment, findCacheDir } from "#config/paths.ts";
import { displayUrl, followRedirects } from "./http-get.ts";
import { type RetryOptions, withRetries } from "./retry.ts";

const recordSchema = z.object({ version: z.string(), digest: z.string() });

type Options = RetryOptions & { readonly io: { readonly environment: Environment } };

/** @param url the address that has answered. A tag means nothing at another one, to which "latest" may redirect tomorrow. */
export function versionOf(url: URL, { statusCode, headers }: IncomingMessage): string | undefined {
  const { etag = "", "content-length": length = "" } = headers;
  return statusCode === 200 && etag.startsWith('"') ? `${displayUrl(url)} ${etag} ${length}` : undefined;
}

/** The name is a hash, because an address may have a password. */
function pathOf(url: URL, { io }: Options): string {
  return join(findCacheDir(io.environment), "digests", hash("sha256", url.href).slice(0, 32));
}

export async function rememberDigest(url: URL, record: z.output<typeof recordSchema>, options: Options): Promise<void> {
  const path = pathOf(url, options);
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await writeFile(path, JSON.stringify(record));
}

/** Resolves with undefined if only a download can say. @throws like `httpGet` */
export async function findKnownDigest(url: URL, options: Options): Promise<string | undefined> {
  const record = matchJson(recordSchema, await readFile(pathOf(url, options), "utf8").catch(() => ""));
  if (record === undefined) return undefined;
  // A signed address is valid for one method only, so HEAD cannot be used.
  const request = { environment: options.io.environment, signal: options.signal };
  const answer = await withRetries(options, () => followRedirects(url, request));
  answer.response.destroy();
  return versionOf(answer.url, answer.response) === record.version ? record.digest : undefined;
}
