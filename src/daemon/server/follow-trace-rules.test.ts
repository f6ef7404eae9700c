import assert from "node:assert/strict";
import { test } from "node:test";
import type { TraceRule } from "#model/telemetry/trace-rule.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createTraceRuleRepository } from "#store/repositories/trace-rule-repository.ts";
import { createWatchCache } from "#store/cache/watch-cache.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aCreateVm, anImage } from "#test/support/store-fixtures.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import type { VmTraceRule } from "#telemetry/recorder/vm-rules.ts";
import { removeVm } from "#test/support/remove-vm.ts";
import { followTraceRules } from "./follow-trace-rules.ts";

test("the recorder gets the rules in the store, and a name refers to a VM only while the VM has it", async () => {
  const clock = createSystemClock();
  const store = createMemoryKeyValueStore({ clock });
  const cache = createWatchCache({
    store,
    clock,
    tasks: strictTasks(),
    random: () => 0.5,
    logger: createMemoryTelemetry().logger,
  });
  await cache.start();
  const stopping = new AbortController();
  let current: readonly VmTraceRule[] | undefined;
  const following = followTraceRules(cache, { setRules: (rules) => (current = rules) }, stopping.signal);
  await createImageRepository(store).create(anImage());
  const vms = createTestVms(store);
  const { vm } = await vms.create(aCreateVm({ name: "web" }));
  const vmId = vm.value.id;
  const now = clock.now();
  const times = { createTimeMs: Math.floor(now), expireTimeMs: Math.floor(now) + 60_000 };
  const rule: TraceRule = {
    id: crypto.randomUUID(),
    vmId,
    project: "default",
    vmName: "web",
    ...times,
    traceId: undefined,
  };
  const rules = createTraceRuleRepository(store);
  const operation = (operationId: string) => ({ operationId, requestDigest: "", timeMs: now });
  await rules.create(operation("create-rule"), () => rule);
  await waitFor("the rule", () => current?.length === 1);
  assert.deepEqual(current, [{ vmId, vmName: "web", expireTimeMs: rule.expireTimeMs }]);

  await vms.changeIntent(vmId, {
    operationId: "delete-1",
    kind: "delete",
    trace: undefined,
    timeMs: now,
    force: true,
    caller: "",
  });
  const deleted = await vms.get(vmId);
  assert.ok(deleted !== undefined);
  await removeVm(store, await takeOffice(store), deleted);
  await waitFor("the name to be free", () => current?.[0]?.vmName === undefined);
  assert.equal(current?.[0]?.vmId, vmId);

  await rules.delete(operation("delete-rule"), rule.id);
  await waitFor("the rule's end", () => current?.length === 0);
  stopping.abort();
  await following;
  await cache.stop();
  await store.close();
});
