import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createHealthChecks } from "./health-checks.ts";
import { runCheck } from "./probes.ts";

/** @param results one letter for each run: `+` passes, `-` fails. Returns the verdict after each, `?` if there is none. */
async function verdictsOf(results: string): Promise<string> {
  const clock = createManualClock();
  let runs = 0;
  const checks = createHealthChecks({
    clock,
    tasks: strictTasks(),
    run: async () => (results[runs++] === "+" ? undefined : "status 503"),
  });
  checks.set("web", { runId: "1", address: "10.9.0.2", port: 80, check: { kind: "tcp", port: 80 } });
  let seen = "";
  while (seen.length < results.length) {
    await clock.advance(100);
    if (runs === seen.length) continue;
    const verdict = (await checks.verdictsAfter("", new AbortController().signal)).verdicts["1"];
    seen += verdict === undefined ? "?" : verdict.isPassing ? "+" : "-";
  }
  checks.set("web", undefined);
  return seen;
}

test("a guest that starts passes with its first success", async () => {
  assert.equal(await verdictsOf("----+"), "??--+");
});

test("a guest fails after three failures in a row, and recovers after two successes", async () => {
  assert.equal(await verdictsOf("+--+---+-++"), "++++++----+");
});

test("an HTTP check ends whatever the guest answers", async () => {
  async function check(answer: (socket: Socket) => void): Promise<string | undefined> {
    await using server = createServer((socket) => socket.on("error", () => {}).once("data", () => answer(socket)));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { address, port } = server.address() as AddressInfo;
    return await runCheck({ address, port, source: address }, { kind: "http", port, path: "/", host: undefined });
  }
  assert.equal(await check((socket) => socket.write(`HTTP/1.1 302 Found\r\n\r\n${"x".repeat(2 ** 20)}`)), undefined);
  assert.equal(await check((socket) => socket.end("SSH-2.0\r\n")), "the answer is not valid HTTP");
  assert.equal(await check((socket) => socket.end()), "connection closed without an answer");
  assert.equal(await check(() => {}), "no answer within 2 s");
});
