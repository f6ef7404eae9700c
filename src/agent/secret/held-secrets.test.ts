import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { aMachine, anAssignment } from "#test/support/agent-fixtures.ts";

const secrets = { PASSWORD: "password" };
const outage = new BlixardError("NODE_UNREACHABLE", "no server answers");

test("a VM that never restarts waits for its secrets with the reason, and starts when they come", async (context) => {
  const bench = createAgentBench(context);
  const { controlPlane, clock } = bench;
  controlPlane.fail("readVmSecrets", outage);
  await bench.start(anAssignment({}, { secrets, restartPolicy: "never" }));
  assert.partialDeepStrictEqual(controlPlane.lastReport("vm-1"), {
    state: "preparing",
    reason: "waiting_for_secrets",
    message: "it waits for its secrets: no server answers",
  });
  controlPlane.fail("readVmSecrets", undefined);
  await clock.advance(5_000);
  assert.partialDeepStrictEqual(controlPlane.lastReport("vm-1"), { state: "running", restarts: 0 });
});

test("a guest that fails starts again with its secrets while no server answers", async (context) => {
  const machines = [aMachine({ vmId: "vm-1" }), aMachine({ vmId: "vm-1" })];
  const [first] = machines;
  const bench = createAgentBench(context, { launch: async () => machines.shift() ?? assert.fail() });
  await bench.start(anAssignment({}, { secrets }));
  bench.controlPlane.fail("readVmSecrets", outage);
  await first?.kill("boot_timeout");
  await bench.clock.advance(5_000);
  assert.deepEqual(
    bench.launches.map((launch) => String(launch.secrets?.["PASSWORD"])),
    ["example", "example"],
  );
});
