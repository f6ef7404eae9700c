import assert from "node:assert/strict";
import { test } from "node:test";
import { machineBlocked } from "./machine-observation.ts";
import { observeOrphan } from "./restore-observation.ts";
import { isKept, vmKept } from "./vm-observation.ts";

test("an orphan whose disk is full is reported as paused", () => {
  const machine = { instanceId: "run", startTimeMs: 0, publishedPorts: [] };
  const running = vmKept(observeOrphan({ kind: "machine", machine }, { timeMs: 0, monotonicMs: 0 }), 0);
  const blocked = machineBlocked(running, { reason: "disk_full", disk: "root", message: "No space left" }, 1);
  assert.deepEqual([running.state, isKept(running), isKept(blocked)], ["running", true, false]);
  const reported = vmKept(blocked, 1);
  assert.deepEqual([reported.state, isKept(reported)], ["paused", true]);
});
