import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import type { EtcdEndpoint } from "./endpoint.ts";
import { createMemberChoice } from "./member-choice.ts";

/** A server with its own member and a relay to those of two others. */
function aServer(context: TestContext) {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry();
  const own: EtcdEndpoint = { kind: "unix", path: "own" };
  const relay: EtcdEndpoint = { kind: "unix", path: "relay" };
  const broken = new Set<string>();
  let others = ["node-2", "node-3"];
  let endpoint: EtcdEndpoint = own;
  const check = (name: () => string | undefined) => ({
    checkServing: async () => {
      if (broken.has(name() ?? "nobody")) throw new Error("it does not serve");
    },
  });
  const choice = createMemberChoice({
    connection: {
      get endpoint() {
        return endpoint;
      },
      use: async (next) => void (endpoint = next),
    },
    own: { endpoint: own, maintenance: check(() => "own"), isRemoved: () => broken.has("removed") },
    other: {
      endpoint: relay,
      maintenance: check(() => others[0]),
      nodeId: () => others[0],
      turn: () => void (others = [...others.slice(1), ...others.slice(0, 1)]),
    },
    clock,
    tasks: telemetry.tasks,
    logger: telemetry.logger,
  });
  choice.start();
  context.after(() => choice.stop());
  return {
    broken,
    setOthers: (next: string[]) => void (others = next),
    /** The client changes members by itself when a call fails. */
    failCall: () => void (endpoint = relay),
    /** Whose member it uses after this time. */
    async after(seconds: number): Promise<string | undefined> {
      await clock.advance(seconds * 1000);
      return endpoint === own ? "own" : others[0];
    },
    news: () => telemetry.logs.map(({ message }) => message),
  };
}

test("a server whose member stops responding uses another one within seconds, and returns to its own when that is reliable", async (context) => {
  const server = aServer(context);
  assert.equal(await server.after(60), "own");
  server.broken.add("own");
  assert.equal(await server.after(3), "node-2");
  server.broken.clear();
  assert.equal(await server.after(5), "node-2", "it may fail again at once");
  assert.equal(await server.after(10), "own");
  assert.deepEqual(server.news(), [
    "this node's consensus member does not serve: the node uses the member of node-2",
    "this node uses its own consensus member again",
  ]);
});

test("a server waits for a member that restarts", async (context) => {
  const server = aServer(context);
  server.broken.add("own");
  await server.after(0.5);
  server.broken.clear();
  assert.equal(await server.after(30), "own");
  assert.deepEqual(server.news(), []);
});

test("a server whose member is removed uses another one without a warning", async (context) => {
  const server = aServer(context);
  server.broken.add("own");
  server.failCall();
  await server.after(1.5);
  server.broken.add("removed");
  assert.equal(await server.after(30), "node-2");
  assert.deepEqual(server.news(), []);
});

test("a server searches for a working member, and keeps its own if there is none", async (context) => {
  const server = aServer(context);
  server.broken.add("own").add("node-2");
  assert.equal(await server.after(5), "node-3");
  server.broken.add("node-3");
  server.broken.delete("own");
  assert.equal(await server.after(2), "own", "the only one that serves");
  const alone = aServer(context);
  alone.setOthers([]);
  alone.broken.add("own");
  assert.equal(await alone.after(60), "own");
  alone.failCall();
  await alone.after(60);
  assert.deepEqual(alone.news(), [], "it cannot use another member");
});
