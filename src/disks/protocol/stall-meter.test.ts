import assert from "node:assert/strict";
import { test } from "node:test";
import type { RelayStatus } from "../ports.ts";
import { MAXIMUM_STALL_MS } from "../rules/copy-drive.ts";
import { createStallMeter } from "./stall-meter.ts";

interface Drive {
  /** The guest sends a batch of writes, waits this long for it, and then rests. */
  readonly writeMs: number;
  readonly restMs?: number;
  readonly batchBytes?: number;
  /** The host of the copy answers no probe until then. */
  readonly silentUntilMs?: number;
}

const POLL_MS = 200;
const HOUR_MS = 3_600_000;

/** Returns for how long the guest has waited in all when the copy ends. Undefined: the copy lasts for an hour. */
function waitedUntilEnd({ writeMs, restMs = 0, batchBytes = 4096, silentUntilMs = 0 }: Drive): number | undefined {
  const measure = createStallMeter();
  for (let nowMs = 0; nowMs < HOUR_MS; nowMs += POLL_MS) {
    const [batches, atMs] = [Math.floor(nowMs / (writeMs + restMs)), nowMs % (writeMs + restMs)];
    const done = batches + Number(atMs >= writeMs);
    const status: RelayStatus = {
      waitingMs: atMs < writeMs ? atMs : 0,
      isConnected: true,
      needTickets: [],
      problem: "",
      waits: [],
      confirmed: { quickWrites: writeMs < 1_000 ? done : 0, bytes: done * batchBytes },
      lease: { connection: "open", isHostSilent: false, silentMs: nowMs < silentUntilMs ? nowMs : 0 },
    };
    if (measure(status, nowMs) >= MAXIMUM_STALL_MS) return batches * writeMs + Math.min(atMs, writeMs);
  }
  return undefined;
}

test("a drive that takes seconds for each write costs at most 5 s in all, however seldom the guest writes", () => {
  for (const writeMs of [1_500, 2_000, 3_000, 3_400, 15_000, HOUR_MS]) {
    for (const restMs of [0, 500, 60_000]) {
      const waitedMs = waitedUntilEnd({ writeMs, restMs }) ?? Infinity;
      assert.ok(waitedMs <= 4_500, `${waitedMs} ms with writes of ${writeMs} ms and rests of ${restMs} ms`);
    }
  }
});

test("a drive that is only busy keeps its copy", () => {
  assert.equal(waitedUntilEnd({ writeMs: 800 }), undefined);
  assert.equal(waitedUntilEnd({ writeMs: 2_000, batchBytes: 2 ** 24 }), undefined);
});

test("the drive is not blamed for the time in which its host is silent", () => {
  assert.equal(waitedUntilEnd({ writeMs: 11_000, restMs: HOUR_MS, silentUntilMs: 10_000 }), undefined);
});
