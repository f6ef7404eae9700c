import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { causeChain } from "#base/errors.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { CopyRequest } from "#runtime/runtime.ts";
import { type CopyFiles, createCopyReceiver, serveLocally } from "./copy-receiver.ts";
import { connectedPair, openCopySession, serveCopySession } from "./copy-session.ts";
import { UNKNOWN_DISK_LIMIT } from "../rules/copy-limits.ts";

test("answers do not pile up in memory if the other node does not read them", async () => {
  const [far, near] = connectedPair();
  let answers = 0;
  const ended = serveCopySession(near, async () => (answers++, { data: Buffer.alloc(2 ** 19) }));
  const text = JSON.stringify({ epoch: 1, request: { kind: "windows", disk: "data" } });
  const request = Buffer.concat([Buffer.from([0, 0, 0, text.length, 0, 0, 0, 0]), Buffer.from(text)]);
  far.write(Buffer.concat(Array.from({ length: 50 }, () => request)));
  await setImmediate();
  assert.equal(answers, 1);
  far.destroy();
  await assert.rejects(ended);
});

test("a size is refused if the list of its windows would not fit into an answer", async (context) => {
  const answer = context.mock.fn(async () => {});
  const route = { epoch: 1, connect: async () => serveLocally(answer) };
  const sizeBytes = Number.MAX_SAFE_INTEGER;
  for (const request of [
    { kind: "resize", disk: "data", sizeBytes } as const,
    { kind: "write" as const, disk: "data", ranges: [{ offset: sizeBytes, length: 1, isZero: true }] },
  ]) {
    using session = openCopySession(route, createManualClock(), context.signal);
    await assert.rejects(session.ask(request), { code: "NODE_UNREACHABLE" });
  }
  assert.equal(answer.mock.callCount(), 0);
});

test("the copy of a VM refuses requests without an epoch or an attempt", async (context) => {
  const files: Partial<CopyFiles> = { prepare: async () => async () => {}, onIdle() {} };
  const server = createCopyReceiver(files as CopyFiles, createManualClock());
  await server.keep({ vmId: "vm", epoch: 1, spec: parseVmSpec({ image: "demo" }) } as CopyRequest, context.signal);
  for (const [route, why] of [
    [{}, /for another copy/],
    [{ epoch: 1 }, /does not expect/],
  ] as const) {
    using session = openCopySession(
      { ...route, connect: () => server.open("vm", () => UNKNOWN_DISK_LIMIT) },
      createManualClock(),
      context.signal,
    );
    await assert.rejects(session.ask({ kind: "stage", disk: "data" }), (error) => why.test(causeChain(error).join()));
  }
});
