import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { after, before, beforeEach, describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { ListNodesResponseSchema, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService, WatchVmsResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { DATA_TIME_HEADER, readDataTime } from "#wire/data-time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { type ConsoleServer, startConsoleServer } from "./console-server.ts";
import type { CalledNode } from "./forwarded-calls.ts";

const HOUR_MS = 60 * 60_000;
const LIST_NODES = "/api/blixard.v1.NodeService/ListNodes";

let nowMs = 0;
let seed = 0;
let answer: CalledNode;
let server: ConsoleServer;
const links: string[] = [];

before(async () => {
  const page = { type: "text/html", content: Buffer.from("<!doctype html>") };
  server = await startConsoleServer({
    port: 0,
    files: new Map([["/", page]]),
    node: { unary: (...call) => answer.unary(...call), stream: (...call) => answer.stream(...call) },
    readVmForm: () => ({ inputs: [], command: "", problems: {} }),
    sources: { now: () => nowMs, randomHex: (bytes) => (++seed).toString(16).padStart(bytes * 2, "0") },
    onSession: (link) => links.push(link),
  });
});
after(() => server[Symbol.asyncDispose]());
function answerNormally(): void {
  answer = {
    unary: async () => create(ListNodesResponseSchema, { nodes: [{ id: "node-1" }] }),
    stream: () => assert.fail("nothing is streamed"),
  };
}

interface Call {
  readonly method?: string;
  readonly path?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** With the headers of our own pages, unless a test replaces them. */
async function send({ method = "POST", path = LIST_NODES, headers = {} }: Call) {
  const { origin, host } = new URL(server.link);
  const body = method === "POST" ? "{}" : "";
  const own = { host, origin, "content-type": "application/json" };
  const sent = request(`${origin}${path}`, { method, headers: { ...own, ...headers }, agent: false }).end(body);
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  const text = Buffer.concat(await response.toArray()).toString();
  return { status: response.statusCode, headers: response.headers, text };
}

async function openSession(): Promise<string> {
  const linkKey = new URL(server.link).hash.slice(1);
  const { text } = await send({ path: "/session", headers: { authorization: `Bearer ${linkKey}` } });
  return (JSON.parse(text) as { key: string }).key;
}

describe("the web console", () => {
  beforeEach(answerNormally);

  test("calls the node for a browser that opened the link", async () => {
    const authorization = `Bearer ${await openSession()}`;
    const { status, text } = await send({ headers: { authorization } });
    assert.deepEqual([status, JSON.parse(text)], [200, { nodes: [{ id: "node-1" }] }]);
  });

  test("accepts a link once, and then shows another one", async () => {
    const used = new URL(server.link).hash.slice(1);
    await openSession();
    const again = await send({ path: "/session", headers: { authorization: `Bearer ${used}` } });
    assert.equal(again.status, 401);
    assert.equal(links.at(-1), server.link);
    assert.notEqual(new URL(server.link).hash.slice(1), used);
  });

  test("refuses calls from other sites, with another name, and without a session", async () => {
    const authorization = `Bearer ${await openSession()}`;
    const refused: readonly (readonly [number, Call])[] = [
      [403, { headers: { authorization, host: "evil.example:7099" } }],
      [403, { method: "GET", path: "/", headers: { host: "evil.example" } }],
      [403, { headers: { authorization, host: "localhost.evil.example" } }],
      [403, { headers: { authorization, origin: "https://evil.example" } }],
      [403, { headers: { authorization, origin: "null" } }],
      [403, { headers: { authorization, origin: "http://127.0.0.1:1" } }],
      [403, { path: "/session", headers: { origin: "https://evil.example" } }],
      [401, {}],
      [401, { headers: { authorization: "Bearer 1" } }],
      [401, { headers: { authorization: "Bearer " } }],
      [401, { path: "/api/vm-form" }],
      [405, { method: "GET", headers: { authorization } }],
      [405, { method: "PUT", headers: { authorization } }],
      [405, { path: "/", headers: { authorization } }],
    ];
    for (const [status, call] of refused) assert.equal((await send(call)).status, status, JSON.stringify(call));
  });

  test("ends a session after twelve hours", async () => {
    const authorization = `Bearer ${await openSession()}`;
    nowMs += 12 * HOUR_MS - 1;
    assert.equal((await send({ headers: { authorization } })).status, 200);
    nowMs += 1;
    assert.equal((await send({ headers: { authorization } })).status, 401);
  });

  test("forwards only what the pages need", async () => {
    const authorization = `Bearer ${await openSession()}`;
    for (const path of [
      "/api/blixard.v1.ClusterService/SaveSnapshot",
      "/api/blixard.v1.AccessService/CreateUser",
      "/api/blixard.v1.VmService/ConnectVmSsh",
      "/api/blixard.v1.GuestService/RunCommand",
      "/api/../blixard.v1.NodeService/ListNodes",
    ])
      assert.equal((await send({ path, headers: { authorization } })).status, path.includes("..") ? 405 : 404, path);
  });

  test("shows its page at every address, and lets it load nothing from elsewhere", async () => {
    for (const path of ["/", "/vms/web", "/nodes/node-1.example?state=failed"]) {
      const { headers, status, text } = await send({ method: "GET", path });
      assert.deepEqual([status, text], [200, "<!doctype html>"]);
      assert.match(String(headers["content-security-policy"]), /^default-src 'none'; script-src 'self';/);
      assert.doesNotMatch(String(headers["content-security-policy"]), /unsafe/);
    }
  });

  test("serves the terminal only in a sandbox that cannot connect anywhere", async () => {
    const policy = String(
      (await send({ method: "GET", path: "/terminal.html?reader" })).headers["content-security-policy"],
    );
    assert.match(policy, /^default-src 'none';.* sandbox allow-scripts;/);
    assert.doesNotMatch(policy, /connect-src/);
  });
});

describe("calls of the pages", () => {
  beforeEach(answerNormally);

  async function connect() {
    const authorization = `Bearer ${await openSession()}`;
    const { origin } = new URL(server.link);
    return createConnectTransport({
      baseUrl: `${origin}/api`,
      httpVersion: "1.1",
      interceptors: [
        (next) => (call) => {
          call.header.set("authorization", authorization);
          call.header.set("origin", origin);
          return next(call);
        },
      ],
    });
  }

  test("get the message, hint and code of the node's errors", async () => {
    const hint = "Start it with `blixard node run`.";
    answer = { ...answer, unary: () => Promise.reject(new BlixardError("NODE_UNREACHABLE", "no answer", { hint })) };
    const failure = await createClient(NodeService, await connect())
      .listNodes({})
      .then(() => assert.fail("the call fails"), fromRpcError);
    assert.deepEqual([failure.code, failure.message, failure.hint], ["NODE_UNREACHABLE", "no answer", hint]);
  });

  test("learn how old the data of a node without a quorum is", async () => {
    const headers = [new Headers(), new Headers({ [DATA_TIME_HEADER]: "2026-01-01T00:00:00.000Z" })];
    const times: (number | undefined)[] = [];
    const onHeader = (header: Headers): void => void times.push(readDataTime(header));
    answer = {
      ...answer,
      unary: async (_method, _request, options) => {
        options.onHeader(headers.shift() ?? assert.fail("too many calls"));
        return create(ListNodesResponseSchema);
      },
    };
    const nodes = createClient(NodeService, await connect());
    await nodes.listNodes({}, { onHeader });
    await nodes.listNodes({}, { onHeader });
    assert.deepEqual(times, [undefined, Date.UTC(2026, 0, 1)]);
  });

  test("receive a stream as it happens, and end it at the node when the page closes", async () => {
    const ended = Promise.withResolvers<void>();
    answer = {
      ...answer,
      async *stream(_method, _request, signal) {
        yield create(WatchVmsResponseSchema, { event: { case: "deleted", value: "1" } });
        await once(signal, "abort");
        ended.resolve();
      },
    };
    const page = new AbortController();
    const events = createClient(VmService, await connect()).watchVms({}, { signal: page.signal });
    await assert.rejects(
      async () => {
        for await (const { event } of events) {
          assert.deepEqual(event, { case: "deleted", value: "1" });
          page.abort();
        }
      },
      (error) => ConnectError.from(error).code === Code.Canceled,
    );
    await ended.promise;
  });

  test("lose their streams with their session", async (context) => {
    answer = {
      ...answer,
      async *stream(_method, _request, signal) {
        yield create(WatchVmsResponseSchema, { event: { case: "deleted", value: "1" } });
        await once(signal, "abort");
      },
    };
    const client = createClient(VmService, await connect());
    context.mock.timers.enable({ apis: ["setInterval"] });
    const events = client.watchVms({}, { timeoutMs: 20_000 })[Symbol.asyncIterator]();
    await events.next();
    nowMs += 12 * HOUR_MS;
    context.mock.timers.tick(60_000);
    await assert.rejects(events.next(), (error) => ConnectError.from(error).code !== Code.DeadlineExceeded);
  });
});
