import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { duplexPair } from "node:stream";
import { it } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { type AgentLink, createAgentLink } from "./agent-link.ts";
import { type InstanceMachine, parseInstanceNote } from "../plan/instance-note.ts";
import type { QemuPlan } from "../plan/qemu-arguments.ts";

const MEMORY = { totalBytes: 1_000, availableBytes: 600 };

/** A ready guest whose agent answers every request with its memory. */
function linkToGuest(memory: QemuPlan["memory"], ageSeconds: number): AgentLink {
  const link = createAgentLink({
    vmId: "vm",
    note: { ...parseInstanceNote({ expectsAgent: true }), machine: { plan: { memory } } as InstanceMachine },
    session: "s",
    limits: { memoryBytes: MEMORY.totalBytes, ageSeconds: () => ageSeconds },
    clock: createManualClock(),
    readiness: { isReady: true },
    beginTimeMs: () => 0,
    isHalted: () => false,
    onReport: () => undefined,
    onRenewalFailed: () => undefined,
    warn: () => undefined,
  });
  const [ours, guest] = duplexPair();
  const answer = { type: "stats", memoryTotalBytes: MEMORY.totalBytes, memoryAvailableBytes: MEMORY.availableBytes };
  createInterface(guest).on("line", (line) => {
    const { id } = JSON.parse(line) as { id: string };
    guest.write(`${JSON.stringify({ ...answer, id })}\n`);
  });
  link.connect(ours);
  return link;
}

it("a guest from a template is not asked for its memory in its first ten seconds, so that others start first", async () => {
  assert.equal(await linkToGuest({ kind: "private" }, 9).memory(), undefined);
  assert.deepEqual(await linkToGuest({ kind: "private" }, 10).memory(), MEMORY);
});

it("a guest that has booted is asked for its memory at once", async () => {
  assert.deepEqual(await linkToGuest(undefined, 0).memory(), MEMORY);
});
