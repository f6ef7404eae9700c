import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { connect } from "node:http2";
import { type Duplex, duplexPair } from "node:stream";
import { test, type TestContext } from "node:test";
import { MAXIMUM_GUEST_REQUEST_BYTES } from "#telemetry/guest-port.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createOtlpReceiver } from "./otlp-receiver.ts";

function start(context: TestContext) {
  const sizes: number[] = [];
  const receiver = createOtlpReceiver({
    inlet: {
      countRefusal: () => undefined,
      async receive({ body }) {
        sizes.push(body.length);
        return { kind: "accepted", droppedItems: 0, message: "" };
      },
    },
    bytesPerSecond: 2 ** 30,
    clock: createManualClock(),
    tasks: strictTasks(),
  });
  context.after(() => receiver[Symbol.dispose]());
  function createConnection(): Duplex {
    const [program, node] = duplexPair();
    receiver.accept(node);
    context.after(() => program.destroy());
    return program;
  }
  async function post(type: string, body: Buffer): Promise<number | undefined> {
    const headers = { "content-type": type, connection: "keep-alive" };
    const sent = request({ method: "POST", path: "/v1/traces", headers, createConnection }).end(body);
    const [response] = (await once(sent, "response")) as [IncomingMessage];
    await once(response.resume(), "end");
    return response.statusCode;
  }
  return { sizes, post, createConnection };
}

test("a request arrives whole over both versions of HTTP, unless it is too large", async (context) => {
  const { sizes, post, createConnection } = start(context);
  assert.equal(await post("Application/JSON ; charset=utf-8", Buffer.alloc(MAXIMUM_GUEST_REQUEST_BYTES)), 200);
  assert.equal(await post("application/json", Buffer.alloc(MAXIMUM_GUEST_REQUEST_BYTES + 2048)), 413);
  const session = connect("http://localhost", { createConnection });
  const stream = session.request({ ":method": "POST", ":path": "/v1/logs", "content-type": "application/json" });
  await once(stream.end(Buffer.alloc(300_000)).resume(), "end");
  session.destroy();
  assert.deepEqual(sizes, [MAXIMUM_GUEST_REQUEST_BYTES, 300_000]);
});

test("a request over HTTP/2 may wait for permission to send its body", async (context) => {
  const { sizes, createConnection } = start(context);
  const session = connect("http://localhost", { createConnection });
  const headers = { ":method": "POST", ":path": "/v1/logs", "content-type": "application/json" };
  const stream = session.request({ ...headers, expect: "100-continue" });
  await once(stream, "continue");
  await once(stream.end("{}").resume(), "end");
  session.destroy();
  assert.deepEqual(sizes, [2]);
});

test("a long content type costs the node little time", async (context) => {
  const { post } = start(context);
  const before = process.threadCpuUsage();
  for (let count = 0; count < 20; count++) assert.equal(await post(`a${" ".repeat(16_000)}b`, Buffer.alloc(1)), 415);
  assert.ok(process.threadCpuUsage(before).user < 1_000_000);
});
