import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { download, type DownloadOptions } from "./download.ts";

const content = randomBytes(3_000_000);

interface Site {
  readonly url: URL;
  readonly options: DownloadOptions;
  /** The `Range` of each request; undefined without one. */
  readonly ranges: (string | undefined)[];
  readonly downloads: () => Promise<string[]>;
}

type Answer = (request: IncomingMessage, response: ServerResponse) => void;

/** A web server that gives the content, with ranges; a test's own answers go first, one a request. */
async function startSite(context: TestContext, answers: Answer[] = [], etag = '"one"'): Promise<Site> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-download-"));
  const ranges: (string | undefined)[] = [];
  const server = createServer((request, response) => {
    ranges.push(request.headers.range);
    const answer = answers.shift();
    if (answer !== undefined) return answer(request, response);
    sendContent(request, response, etag);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  context.after(async () => {
    server.close();
    server.closeAllConnections();
    await rm(directory, { recursive: true });
  });
  return {
    url: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}/disk.raw`),
    ranges,
    options: {
      io: { environment: { BLIXARD_CACHE_DIR: directory }, processId: 2 ** 30, now: () => Date.now() },
      signal: new AbortController().signal,
      onProgress: () => undefined,
      retryDelayMs: 1,
    },
    downloads: () => readdir(join(directory, "downloads")),
  };
}

function sendContent(request: IncomingMessage, response: ServerResponse, etag = '"one"'): void {
  const from = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? "")?.[1] ?? 0);
  const continues = from > 0 && request.headers["if-range"] === etag;
  const rest = continues ? content.subarray(from) : content;
  if (rest.length === 0) {
    response.writeHead(416, { "content-range": `bytes */${content.length}` }).end();
    return;
  }
  response.writeHead(continues ? 206 : 200, {
    etag,
    "content-length": rest.length,
    ...(continues ? { "content-range": `bytes ${from}-${content.length - 1}/${content.length}` } : {}),
  });
  response.end(rest);
}

/** Sends the beginning, then the line is cut. */
const cutOff: Answer = (_request, response) => {
  response.writeHead(200, { etag: '"one"', "content-length": content.length });
  response.write(content.subarray(0, 1_000_000), () => setTimeout(() => response.destroy(), 20));
};

const failsWith =
  (code: string, message: RegExp) =>
  (error: unknown): boolean => {
    assert.ok(error instanceof BlixardError, String(error));
    assert.equal(error.code, code);
    assert.match(error.message, message);
    return true;
  };

test("a download continues after a broken connection", async (context) => {
  const site = await startSite(context, [cutOff]);
  const file = await download(site.url, site.options);
  assert.deepEqual(await readFile(file.path), content);
  assert.match(site.ranges[1] ?? "", /^bytes=[1-9]\d*-$/);
  await file.remove();
  assert.deepEqual(await site.downloads(), []);
});

test("a download is repeated if the server fails before the first byte, but not for ever", async (context) => {
  const badGateway: Answer = (_request, response) => void response.writeHead(502).end();
  const site = await startSite(context, [badGateway, (_request, response) => void response.destroy()]);
  assert.deepEqual(await readFile((await download(site.url, site.options)).path), content);
  const down = await startSite(context, Array<Answer>(100).fill(badGateway));
  await assert.rejects(download(down.url, down.options), failsWith("DOWNLOAD_FAILED", /answered 502/));
  assert.equal(down.ranges.length, 6);
});

test("an address at which no such server answers is reported without a delay", async (context) => {
  const site = await startSite(context);
  const url = new URL(site.url.href.replace("http:", "https:"));
  const options = { ...site.options, retryDelayMs: 60_000 };
  await assert.rejects(download(url, options), failsWith("DOWNLOAD_FAILED", /cannot download/));
});

test("an interrupted download is continued by the next command, and a complete one is not repeated", async (context) => {
  const site = await startSite(context, [cutOff]);
  const abort = new AbortController();
  const interrupted = { ...site.options, signal: abort.signal, onProgress: () => abort.abort(new Error("Ctrl-C")) };
  await assert.rejects(download(site.url, interrupted), /Ctrl-C/);
  const next = { ...site.options, io: { ...site.options.io, processId: 2 ** 30 + 1 } };
  assert.deepEqual(await readFile((await download(site.url, next)).path), content);
  assert.match(site.ranges[1] ?? "", /^bytes=[1-9]\d*-$/);
  assert.deepEqual(await readFile((await download(site.url, site.options)).path), content);
  assert.equal(site.ranges[2], `bytes=${content.length}-`);
});

test("a file that has changed meanwhile is downloaded again from the beginning", async (context) => {
  const site = await startSite(context, [cutOff], '"two"');
  assert.deepEqual(await readFile((await download(site.url, site.options)).path), content);
});

test("redirects are followed, but not to files of this machine", async (context) => {
  const redirectTo =
    (location: string): Answer =>
    (_request, response) =>
      void response.writeHead(302, { location }).end();
  const site = await startSite(context, [redirectTo("/other"), sendContent, redirectTo("file:///etc/passwd")]);
  assert.deepEqual(await readFile((await download(site.url, site.options)).path), content);
  await assert.rejects(
    download(new URL("/new", site.url), site.options),
    failsWith("DOWNLOAD_REFUSED", /redirects to an address that cannot be used/),
  );
});

test("a refusal of the server is reported without credentials, and leaves no files", async (context) => {
  const site = await startSite(context, [(_request, response) => void response.writeHead(404).end()]);
  const url = new URL("/missing?signature=secret", site.url);
  url.password = "secret";
  await assert.rejects(
    download(url, site.options),
    failsWith("DOWNLOAD_REFUSED", /^http:\/\/127\.0\.0\.1:\d+\/missing: the server answered 404 Not Found$/),
  );
  assert.deepEqual(await site.downloads(), []);
});

test("a proxy in the environment variables is used", async (context) => {
  const site = await startSite(context);
  const environment = { ...site.options.io.environment, HTTP_PROXY: site.url.origin };
  const options = { ...site.options, io: { ...site.options.io, environment } };
  const file = await download(new URL("http://images.example/disk.raw"), options);
  assert.deepEqual(await readFile(file.path), content);
});

test("NO_PROXY means the same for downloads as for telemetry, also with a network", async (context) => {
  const site = await startSite(context);
  // This address is not a loopback address, but leads to this machine. The proxy does not exist.
  const url = new URL(site.url.href.replace("127.0.0.1", "0.0.0.0"));
  const environment = { ...site.options.io.environment, HTTP_PROXY: "http://127.0.0.1:1", NO_PROXY: "0.0.0.0/8" };
  const file = await download(url, { ...site.options, io: { ...site.options.io, environment } });
  assert.deepEqual(await readFile(file.path), content);
});
