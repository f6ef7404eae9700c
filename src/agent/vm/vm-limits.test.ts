import assert from "node:assert/strict";
import { test } from "node:test";
import type { VmLimits } from "#model/vm/vm-limits.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { aMachine, anAssignment } from "#test/support/agent-fixtures.ts";

test("a running guest gets new limits at once, and its status says while one does not apply", async (t) => {
  const given: (number | undefined)[] = [];
  const setLimits = async ({ cpuLimit }: VmLimits) => (
    given.push(cpuLimit),
    cpuLimit === undefined ? undefined : "no cgroup"
  );
  const bench = createAgentBench(t, { launch: async ({ vmId }) => aMachine({ vmId, setLimits }) });
  const warnings = () => bench.controlPlane.lastReport("vm-1")?.warnings ?? [];
  await bench.start(anAssignment());
  await bench.assign(anAssignment({}, { cpuLimit: 0.5 }));
  assert.deepEqual(warnings(), ["the CPU limit does not apply: no cgroup"]);
  await bench.assign(anAssignment());
  assert.deepEqual([given, warnings(), bench.launches.length], [[undefined, 0.5, undefined], [], 1]);
});

test("limits that could not be applied are tried again, and the guest keeps running", async (t) => {
  let attempts = 0;
  const setLimits = async () => (++attempts < 3 ? assert.fail("the monitor is away") : undefined);
  const bench = createAgentBench(t, { launch: async ({ vmId }) => aMachine({ vmId, setLimits }) });
  await bench.start(anAssignment({}, { diskIops: 100 }));
  await bench.clock.advance(10_000);
  const status = bench.controlPlane.lastReport("vm-1");
  assert.deepEqual([attempts, status?.state, status?.errorCode], [3, "running", undefined]);
});
