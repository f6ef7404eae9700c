import assert from "node:assert/strict";
import { test } from "node:test";
import { describeFailingCheck } from "./failing-check.ts";

const socket = (address: string, port: number): string =>
  `   0: ${address}:${port.toString(16).toUpperCase().padStart(4, "0")} 00000000:0000 0A 00000000:00000000`;
const LOOPBACKS = ["0100007F", "00000000000000000000000001000000", "0000000000000000FFFF00000100007F"];

function describe(lines: readonly string[], readyPort?: number, hasHealthCheck = false): string | undefined {
  return describeFailingCheck(lines.join("\n"), { readyPort, machine: { plan: { hasHealthCheck } } });
}

test("a ready port that fails names the ports that are open, or says that only the guest itself reaches it", () => {
  assert.equal(
    describe(["", socket("00000000", 3000), socket("0100007F", 4318), socket("0B00007F", 53)], 80),
    "the ready port 80 accepts no connections; the guest listens at port 3000",
  );
  for (const address of LOOPBACKS) assert.match(describe(["", socket(address, 80)], 80) ?? "", /only at localhost/);
});

test("a check that fails has its exit code and its last output, and one that has not ended yet has nothing", () => {
  assert.equal(
    describe(["127 sh: curl: not found\u001b"], undefined, true),
    "the image's health check fails with exit code 127 (sh: curl: not found); the guest listens at no TCP port",
  );
  assert.equal(
    describe(["1 ", socket("0100007F", 5432)]),
    "the ready command fails with exit code 1; the guest listens at localhost:5432",
  );
  assert.equal(describe([""]), undefined);
});
