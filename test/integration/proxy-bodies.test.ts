/** The real proxy passes on what is whole, shows what is broken, and blames the side that is at fault. */
import assert from "node:assert/strict";
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { edgeRequests } from "#gen/telemetry/metrics.ts";
import { MAXIMUM_HEADER_BYTES, MAXIMUM_HEADER_LINES } from "#network/haproxy/header-limits.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, HTTPS_PORT, send } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";

const VM_PORT = 3004;
const SHORT_TIMEOUT_MS = 500;
/** It is more than all buffers on the way hold. */
const LARGE = Buffer.alloc(32 * 2 ** 20, "x");
const LARGE_HEADERS = { maxHeaderSize: 2 ** 20, maxHeaderListPairs: 2_000, maxSendHeaderBlockLength: 2 ** 20 };
let resources = new AsyncDisposableStack();
let scene: ProxyScene;

/** Adds a service with the routes NAME.test and, with TLS, NAME-tls.test. The server is its only VM. */
async function serve(name: string, server: http.Server | http2.Http2Server, timeoutMs = 60_000): Promise<void> {
  const route = {
    targetPort: VM_PORT,
    timeoutMs,
    protocol: server instanceof http.Server ? "http1" : "http2",
  } as const;
  scene.setService(name);
  scene.setRoute(name, name, route);
  scene.setRoute(`${name}-tls`, name, { ...route, certificateId: "shop" });
  const { address } = await scene.addVm(name, name);
  server.on("connection", (socket) => resources.defer(() => void socket.destroy()));
  await once(server.listen(VM_PORT, address).unref(), "listening");
  resources.defer(() => void server.close());
  await scene.apply();
  assert.equal(await scene.problems(), "");
}

function requestHttp2(url: string, headers: http2.OutgoingHttpHeaders = {}): http2.ClientHttp2Stream {
  const { protocol, hostname, pathname } = new URL(url);
  const address = `${protocol}//127.0.0.1:${protocol === "https:" ? HTTPS_PORT : HTTP_PORT}`;
  const session = http2.connect(address, { ...LARGE_HEADERS, servername: hostname, rejectUnauthorized: false });
  const stream = session.on("error", () => {}).request({ ":authority": hostname, ":path": pathname, ...headers });
  return stream.on("error", () => {}).on("close", () => session.destroy());
}

/** Returns the length of the body, or "reset". */
async function download(stream: http2.ClientHttp2Stream): Promise<number | "reset"> {
  let length = 0;
  await new Promise((resolve) => stream.on("data", (data) => (length += data.length)).on("close", resolve));
  return stream.rstCode === http2.constants.NGHTTP2_NO_ERROR ? length : "reset";
}

const upload = (host: string, headers: http.OutgoingHttpHeaders = {}) =>
  http.request({ port: HTTP_PORT, host: "127.0.0.1", method: "PUT", agent: false, headers: { host, ...headers } });
async function answerOf(request: http.ClientRequest): Promise<string> {
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  request.on("error", () => {});
  return `${response.statusCode} ${await text(response)}`;
}

/** Waits for so many requests, and returns how they are counted. */
async function resultsOf(service: string, count: number): Promise<readonly string[]> {
  const read = () =>
    scene.telemetry
      .series(edgeRequests)
      .filter(({ attributes }) => attributes["blixard.service.name"] === service)
      .flatMap(({ attributes, value }) => Array<string>(value).fill(String(attributes["blixard.edge.request.result"])));
  await waitFor("the records", () => read().length >= count);
  return [...new Set(read())].toSorted();
}

const skip = skipWithoutRoot();
before(async () => {
  if (skip) return;
  // If two threads write at once, HAProxy rarely drops a record.
  scene = resources.use(await createProxyScene({ threadCount: 1 }));
  await scene.setCertificate("shop");
});
after(() => resources.disposeAsync());

describe("an answer", { skip }, () => {
  test("that its VM breaks off is an error for every client, and counts as broken", async () => {
    const head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    const starts = new Map([
      ["headers", head],
      ["chunk", `${head}5\r\nrow1\n\r\n`],
      ["half-chunk", `${head}9\r\nrow1\n`],
      ["short", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nrow1\n"],
    ]);
    let end = () => {};
    const server = http.createServer(({ url = "", socket }) => {
      const [, start = "", ending] = url.split("/");
      socket.write(starts.get(start) ?? "");
      end = () => void (ending === "reset" ? socket.resetAndDestroy() : socket.end());
      if (ending === "at-once") end();
    });
    await serve("cut", server);
    const paths = [...starts.keys()].flatMap((start) => ["at-once", "close", "reset"].map((how) => `/${start}/${how}`));
    for (const path of paths) {
      for (const origin of ["http://cut.test", "https://cut-tls.test"])
        assert.equal(await download(requestHttp2(origin + path).on("response", () => end())), "reset", origin + path);
    }
    assert.equal(await get("http://cut.test/chunk/at-once"), "ECONNRESET");
    assert.deepEqual(await resultsOf("cut", 2 * paths.length + 1), ["broken"]);
  });

  test("is an error if its VM falls silent in the middle", async () => {
    const server = http.createServer((_, response) => response.write("row1\n"));
    await serve("silent", server, SHORT_TIMEOUT_MS);
    assert.equal(await download(requestHttp2("https://silent-tls.test")), "reset");
    assert.equal(await get("http://silent.test"), "ECONNRESET");
  });

  test("of a VM with HTTP/2 or gRPC is an error if the VM dies or resets it", async (context) => {
    let end = () => {};
    const sockets: Socket[] = [];
    const server = http2.createServer().on("connection", (socket: Socket) => sockets.push(socket));
    server.on("stream", (stream: http2.ServerHttp2Stream, headers) => {
      stream.on("error", () => {}).respond({ "content-type": headers["content-type"] });
      // For gRPC, this is one whole message.
      stream.write(Buffer.from([0, 0, 0, 0, 1, 97]));
      end = () => (headers[":path"] === "/reset" ? stream.destroy(new Error("failed")) : sockets.at(-1)?.destroy());
    });
    await serve("two", server);
    const options = { "grpc.default_authority": "two.test", "grpc.enable_http_proxy": 0 };
    const client = new Client(`127.0.0.1:${HTTP_PORT}`, credentials.createInsecure(), options);
    context.after(() => client.close());
    for (const path of ["/reset", "/die"]) {
      assert.equal(await download(requestHttp2(`http://two.test${path}`).on("data", () => end())), "reset", path);
      const call = client.makeServerStreamRequest(path, () => Buffer.alloc(0), String, "");
      await assert.rejects(call.on("data", () => end()).toArray(), /INTERNAL|CANCELLED|UNAVAILABLE/);
    }
  });

  test("that is large arrives whole, or as an error if its end is missing", async () => {
    const server = http.createServer(({ url, socket }, response) => {
      if (url === "/until-close") socket.end(Buffer.concat([Buffer.from("HTTP/1.0 200 OK\r\n\r\n"), LARGE]));
      else response.write(LARGE, () => (url === "/cut" ? socket.end() : response.end()));
    });
    await serve("large", server);
    const lengths = ["/whole", "/until-close", "/cut"].map((path) =>
      download(requestHttp2(`http://large.test${path}`)),
    );
    assert.deepEqual(await Promise.all(lengths), [LARGE.length, LARGE.length, "reset"]);
  });

  test("that its client leaves is no failure of the VM", async () => {
    const server = http.createServer(({ url }, response) => response.write(url === "/large" ? LARGE : "row1\n"));
    await serve("left", server);
    for (const path of ["/small", "/large"]) {
      for (const leavesConnection of [false, true]) {
        const stream = requestHttp2(`http://left.test${path}`);
        await once(stream, "readable");
        if (leavesConnection) stream.session?.destroy();
        else stream.resume().close(http2.constants.NGHTTP2_CANCEL);
      }
    }
    assert.deepEqual(await resultsOf("left", 4), ["abandoned"]);
  });
});

describe("an upload", { skip }, () => {
  test("succeeds if its client pauses for longer than the route's timeout", async () => {
    const server = http.createServer((request, response) => request.resume().on("end", () => response.end("stored")));
    await serve("pause", server, SHORT_TIMEOUT_MS);
    await serve("clock", http.createServer(), 2 * SHORT_TIMEOUT_MS);
    for (const headers of [{}, { "content-length": 2 }, { expect: "100-continue" }]) {
      const request = upload("pause.test", headers);
      const answer = answerOf(request);
      request.write("a");
      assert.equal(await get("http://clock.test"), "504");
      request.end("b");
      assert.equal(await answer, "200 stored");
    }
    const stream = requestHttp2("https://pause-tls.test", { ":method": "PUT" });
    stream.write("a");
    assert.equal(await get("http://clock.test"), "504");
    assert.equal(await text(stream.end("b")), "stored");
    assert.deepEqual(await resultsOf("pause", 4), ["answered"]);
  });

  test("that the VM does not answer, or does not read, is its failure", async () => {
    await serve("deaf", http.createServer(), SHORT_TIMEOUT_MS);
    for (const headers of [{}, { expect: "100-continue" }]) {
      const request = upload("deaf.test", headers);
      request.write("a", () => request.end("b"));
      assert.match(await answerOf(request), /^504 The application did not answer/);
    }
    assert.match(await answerOf(upload("deaf.test").end("whole")), /^504 The application did not answer/);
    assert.match(await answerOf(upload("deaf.test").end(LARGE)).catch(String), /^50[24]|ECONNRESET|EPIPE|hang up/);
    assert.match((await resultsOf("deaf", 4)).join(), /^(broken,)?timeout$/);
  });
});

describe("a request whose VM closes the connection", { skip }, () => {
  test("gets the status 502 also on a connection that was used before, so that no client repeats it", async (context) => {
    const crashes: (string | undefined)[] = [];
    const server = http.createServer(({ url, method, socket }, response) => {
      if (url !== "/crash") return void response.end("ok");
      crashes.push(method);
      socket.destroy();
    });
    await serve("crash", server);
    const agent = new http.Agent({ keepAlive: true });
    context.after(() => agent.destroy());
    for (const method of ["POST", "DELETE"]) {
      assert.equal(await get("http://crash.test", { agent }), "ok");
      const { status, body } = await send("http://crash.test/crash", { agent, method });
      assert.deepEqual([status, body.startsWith("The application closed")], [502, true]);
      assert.equal(await get("http://crash.test"), "ok");
      const stream = requestHttp2("https://crash-tls.test/crash", { ":method": method }).end().resume();
      assert.equal((await once(stream, "response"))[0][":status"], 502);
    }
    assert.deepEqual(crashes, ["POST", "POST", "DELETE", "DELETE"]);
    assert.deepEqual(await resultsOf("crash", 8), ["answered", "broken"]);
  });

  test("is no failure of an application without HTTP/2 if a client has sent gRPC", async () => {
    await serve("plain", http.createServer());
    for (let sent = 0; sent < 2; sent++)
      await download(
        requestHttp2("http://plain.test", { ":method": "POST", "content-type": "application/grpc" }).end(),
      );
    assert.deepEqual(await resultsOf("plain", 2), ["refused"]);
  });
});

describe("headers", { skip }, () => {
  /** With their names, the lines have so many bytes together, less some room for the standard headers. */
  const linesOf = (count: number, bytes: number): string[] =>
    Array.from({ length: count }, (_, index) =>
      `c${index}=`.padEnd((bytes - 300) / count - "set-cookie: \r\n".length, "v"),
    );

  before(async () => {
    const server = http.createServer(LARGE_HEADERS, ({ url = "" }, response) => {
      const [count = 0, bytes = 0] = url.slice(1).split("/").map(Number);
      response.setHeader("set-cookie", linesOf(count, bytes)).end("ok");
    });
    await serve("cookies", server);
  });

  test("pass up to their limit, in both directions", async () => {
    for (const count of [8, MAXIMUM_HEADER_LINES - 5]) {
      const [path, lines] = [`/${count}/${MAXIMUM_HEADER_BYTES}`, linesOf(count, MAXIMUM_HEADER_BYTES)];
      const headers = { "x-cookies": lines };
      const answer = await send(`http://cookies.test${path}`, { ...LARGE_HEADERS, headers });
      assert.deepEqual([answer.status, answer.headers["set-cookie"]], [200, lines]);
      const [seen] = await once(requestHttp2(`https://cookies-tls.test${path}`, headers).resume(), "response");
      assert.deepEqual([seen[":status"], seen["set-cookie"]], [200, lines]);
    }
  });

  test("beyond it are refused, and the status 502 names the limit", async () => {
    const limit = /more than 32 KiB or 500 lines of headers/;
    for (const [count, bytes] of [
      [8, 40_000],
      [600, 20_000],
    ] as const) {
      const { status, body } = await send(`http://cookies.test/${count}/${bytes}`);
      assert.deepEqual([status, limit.test(body)], [502, true]);
      const refusal = await send("http://cookies.test", { headers: { "x-cookies": linesOf(count, bytes) } });
      // HAProxy lets nobody change this text.
      assert.match(String(refusal.status), /400|431/);
    }
  });
});

describe("a client that stays silent", { skip }, () => {
  const CLIENT_TIMEOUT_MS = 1_500;

  before(async () => {
    await resources.disposeAsync();
    resources = new AsyncDisposableStack();
    scene = resources.use(await createProxyScene({ threadCount: 1, clientTimeoutMs: CLIENT_TIMEOUT_MS }));
    await scene.setCertificate("shop");
    await serve("clock", http.createServer(), 2 * CLIENT_TIMEOUT_MS);
  });

  test("in its upload is refused, and that is no failure of the VM", async () => {
    await serve("stuck", http.createServer(), SHORT_TIMEOUT_MS);
    const request = upload("stuck.test");
    request.write("a");
    // HAProxy 3.0 answers 400.
    assert.match(await answerOf(request), /^40[08]/);
    assert.deepEqual(await resultsOf("stuck", 1), ["abandoned"]);
  });

  test("in a download never takes a part for the whole", async () => {
    await serve(
      "unread",
      http.createServer((_, response) => response.write(LARGE, () => response.end())),
    );
    const stream = requestHttp2("http://unread.test");
    const downloaded = download(stream.pause());
    assert.equal(await get("http://clock.test"), "504");
    stream.resume();
    // Newer versions of HAProxy reset the stream, and older ones go on waiting.
    const result = await downloaded;
    assert.ok(result === "reset" || result === LARGE.length, String(result));
  });

  test("and reads nothing from its connection loses it", async () => {
    await serve(
      "frozen",
      http.createServer((_, response) => response.end(LARGE)),
    );
    const request = upload("frozen.test").on("error", () => {});
    await once(request.end(), "response");
    assert.deepEqual(await resultsOf("frozen", 1), ["abandoned"]);
    request.destroy();
  });
});
