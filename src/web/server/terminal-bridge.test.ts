import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { WebSocket } from "ws";
import { BlixardError } from "#base/errors.ts";
import { type ExecRequest, ExecResponseSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { MAXIMUM_INPUT_BYTES, TERMINAL_PATH, TERMINAL_PROTOCOL, type TerminalEnd } from "../terminal-protocol.ts";
import { startConsoleServer } from "./console-server.ts";
import type { CalledNode } from "./forwarded-calls.ts";

const OPEN = JSON.stringify({ type: "open", kind: "shell", vm: "web", project: "shop", columns: 80, rows: 24 });
const output = (value: Uint8Array) => create(ExecResponseSchema, { event: { case: "stdout", value } });

async function startScene(context: TestContext, stream: CalledNode["stream"]) {
  const time = { nowMs: 0 };
  let seed = 0;
  const server = await startConsoleServer({
    port: 0,
    files: new Map(),
    node: { unary: () => assert.fail("a terminal is a stream"), stream },
    readVmForm: () => assert.fail("there is no form"),
    sources: { now: () => time.nowMs, randomHex: (bytes) => (++seed).toString(16).padStart(bytes * 2, "0") },
    onSession: () => undefined,
  });
  context.after(() => server[Symbol.asyncDispose]());
  const { origin, host, hash } = new URL(server.link);
  const headers = { origin, authorization: `Bearer ${hash.slice(1)}` };
  const { key } = (await (await fetch(`${origin}/session`, { method: "POST", headers })).json()) as { key: string };

  async function connect(replaced: { origin?: string; host?: string; key?: string } = {}) {
    const own = { origin, host, key, ...replaced };
    const socket = new WebSocket(`ws://${host}${TERMINAL_PATH}`, [TERMINAL_PROTOCOL, own.key], {
      headers: { origin: own.origin, host: own.host },
    });
    const received: Buffer[] = [];
    const ended = Promise.withResolvers<TerminalEnd>();
    socket.on("message", (data: Buffer, isBinary) =>
      isBinary ? received.push(data) : ended.resolve(JSON.parse(data.toString()) as TerminalEnd),
    );
    await once(socket, "open");
    return { socket, received: () => Buffer.concat(received), end: ended.promise };
  }
  return { time, connect };
}

/** A guest that neither reads nor writes. */
async function* silent(_method: unknown, _requests: unknown, signal: AbortSignal) {
  yield output(Buffer.from("$ "));
  if (!signal.aborted) await once(signal, "abort");
}

test("a terminal gets keys and sizes in order, and shows the output and the exit code", async (context) => {
  const requests: unknown[] = [];
  const { connect } = await startScene(context, async function* (_method, given) {
    for await (const { project, message } of given as AsyncIterable<ExecRequest>) {
      if (message.case === "start") requests.push([project, message.value.vm, message.value.terminal]);
      if (message.case === "resize") requests.push(message.value);
      if (message.case !== "stdin") continue;
      yield output(message.value);
      yield create(ExecResponseSchema, { event: { case: "exit", value: { code: 3 } } });
    }
  });
  const { socket, received, end } = await connect();
  for (const message of [OPEN, JSON.stringify({ type: "resize", columns: 100, rows: 30 }), Buffer.from("exit 3")])
    socket.send(message);
  assert.deepEqual(await end, { type: "ended", exitCode: 3 });
  assert.equal(received().toString(), "exit 3");
  assert.deepEqual(requests, [["shop", "web", { columns: 80, rows: 24 }], { columns: 100, rows: 30 }]);
});

test("other sites, other names and browsers without a session get no terminal", async (context) => {
  const { connect } = await startScene(context, () => assert.fail("the node must not be called"));
  await assert.rejects(connect({ origin: "https://evil.example" }), /403/);
  await assert.rejects(connect({ origin: "null" }), /403/);
  await assert.rejects(connect({ origin: "http://evil.example", host: "evil.example" }), /403/);
  await assert.rejects(connect({ key: "1" }), /401/);
});

test("there are at most sixteen terminals", async (context) => {
  const { connect } = await startScene(context, silent);
  for (let count = 0; count < 16; count++) await connect();
  await assert.rejects(connect(), /429/);
});

test("a terminal ends with its session, and closing it ends the shell", async (context) => {
  const signals: AbortSignal[] = [];
  const { connect, time } = await startScene(context, (method, requests, signal) => {
    signals.push(signal);
    return silent(method, requests, signal);
  });
  const [closed, expired] = [await connect(), await connect()];
  for (const { socket } of [closed, expired]) socket.send(OPEN);
  await waitFor("both shells", () => signals.length === 2);
  closed.socket.terminate();
  time.nowMs += 12 * 3_600_000;
  expired.socket.send(Buffer.from("ls"));
  assert.partialDeepStrictEqual(await expired.end, { code: "UNAUTHENTICATED" });
  await waitFor("the end of both shells", () => signals.every(({ aborted }) => aborted));
});

test("a guest that floods its terminal is read only as fast as the page shows its output", async (context) => {
  const piece = Buffer.alloc(64 * 1024);
  let readCount = 0;
  const { connect } = await startScene(context, async function* () {
    for (;;) {
      readCount++;
      yield output(piece);
    }
  });
  const { socket, received } = await connect();
  socket.send(OPEN);
  await waitFor("the first output", () => received().length === 2 * piece.length);
  socket.send(JSON.stringify({ type: "shown", bytes: piece.length }));
  await waitFor("more output", () => received().length === 3 * piece.length);
  assert.equal(readCount, 3);
});

test("input that the guest does not read, and messages that are not valid, end the terminal with a reason", async (context) => {
  const { connect } = await startScene(context, silent);
  const flood = Array.from({ length: 130 }, () => Buffer.alloc(MAXIMUM_INPUT_BYTES));
  for (const [code, messages] of [
    ["REQUEST_TOO_LARGE", [OPEN, ...flood]],
    ["INVALID_ARGUMENT", [Buffer.from("ls")]],
    ["INVALID_ARGUMENT", [OPEN, OPEN]],
    ["INVALID_ARGUMENT", [OPEN, "{"]],
  ] as const) {
    const { socket, end } = await connect();
    for (const message of messages) socket.send(message);
    assert.partialDeepStrictEqual(await end, { code });
  }
});

test("the page learns why the node refuses a terminal", async (context) => {
  const hint = "Use the serial console.";
  const { connect } = await startScene(context, () => {
    throw new BlixardError("GUEST_AGENT_MISSING", "web has no agent", { hint });
  });
  const { socket, end } = await connect();
  socket.send(OPEN);
  assert.deepEqual(await end, { type: "failed", code: "GUEST_AGENT_MISSING", message: "web has no agent", hint });
});
