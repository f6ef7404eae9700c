import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import type { Clock } from "#base/clock.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createKernelProbe, knockWithTcp } from "./kernel-probe.ts";

test("a kernel answers whether or not a daemon listens", async () => {
  // This clock stands still, so only an answer ends a probe.
  const probe = createKernelProbe(createManualClock(), knockWithTcp);
  const server = createServer((socket) => socket.on("error", () => undefined));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  assert.equal(await probe({ address, durationMs: 1 }), true);
  await once(server.close(), "close");
  assert.equal(await probe({ address, durationMs: 1 }), true);
});

test("a pause of the prober does not shorten a probe", async () => {
  const manual = createManualClock();
  const clock: Clock = { ...manual, delay: (delayMs) => manual.advance(delayMs + 60_000) };
  let packets = 0;
  const probe = createKernelProbe(clock, () => void packets++);
  assert.equal(await probe({ address: "node-2:7001", durationMs: 1_000 }), false);
  assert.equal(packets, 8);
});

test("a kernel whose frozen daemon has a full queue answers on another port", async () => {
  const clock = createManualClock();
  const probe = createKernelProbe(clock, ({ port }, onAnswer) => (port === 7001 ? undefined : onAnswer()));
  assert.equal(await probe({ address: "node-2:7001", durationMs: 1_000, isDaemonSilent: true }), true);
});
