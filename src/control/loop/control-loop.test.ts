/** When a control loop calls its reconciler, and with which scope. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { newIntent } from "#model/image/vm-from-image.ts";
import { createChangeFeed } from "#store/cache/change-feed.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aCreateVm, anImage } from "#test/support/store-fixtures.ts";
import { nothingDone, outcomeOf, planEach, type Reconciler } from "./reconciler.ts";
import { createControlLoop } from "./control-loop.ts";

describe("a control loop", () => {
  const term = (signal: AbortSignal) => ({ nodeId: "n", instanceId: "i", key: "k", createRevision: 1n, signal });
  const nothing = { snapshot: () => createStoreTables(() => 0).view, waitForRevision: async () => {} };
  const loopOver = (reconciler: Reconciler, snapshot = nothing.snapshot) => {
    const clock = createManualClock();
    const telemetry = createMemoryTelemetry();
    // Without content, so only the period wakes the loop.
    const feed = createChangeFeed(10);
    const cache = { ...nothing, snapshot, subscribe: feed.subscribe };
    return {
      clock,
      telemetry,
      feed,
      loop: createControlLoop({ cache, clock, telemetry, reconcilers: [reconciler], periodMs: 1000 }),
    };
  };

  test("regularly checks everything, even without changes", async () => {
    let passes = 0;
    const { clock, loop } = loopOver({
      name: "counting",
      reconcile: async ({ vmIds }) => {
        assert.equal(vmIds, undefined);
        passes++;
        return nothingDone;
      },
    });
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    await clock.advance(3500);
    assert.equal(passes, 4);
    over.abort();
    await acting;
  });

  test("regularly checks everything, even while VMs change all the time", async () => {
    const scopes: (number | undefined)[] = [];
    const { clock, loop, feed } = loopOver({
      name: "counting",
      reconcile: async ({ vmIds }) => {
        scopes.push(vmIds?.size);
        return nothingDone;
      },
    });
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    for (let change = 1; change <= 30; change++) {
      await clock.advance(100);
      feed.publish(BigInt(change), [{ kind: "vm", id: "vm-1" }]);
    }
    assert.equal(scopes.filter((size) => size === undefined).length, 4);
    assert.ok(scopes.length > 20);
    over.abort();
    await acting;
  });

  test("in a large cluster, regularly checks the VMs that wait, and all others in portions", async () => {
    const vm = { value: newIntent("vm", aCreateVm(), anImage()), modRevision: 1n, createRevision: 1n };
    const intents = new Map(Array.from({ length: 5000 }, (_, index) => [`vm-${index}`, vm]));
    const scopes: (ReadonlySet<string> | undefined)[] = [];
    const reconciler: Reconciler = {
      name: "counting",
      waitingVmIds: () => ["waiting"],
      reconcile: async ({ vmIds }) => {
        scopes.push(vmIds);
        return nothingDone;
      },
    };
    const { clock, loop } = loopOver(reconciler, () => ({ ...nothing.snapshot(), intents }));
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    await clock.advance(4500);
    assert.deepEqual(
      scopes.map((scope) => scope?.has("waiting") && scope.size - 1),
      [undefined, 2000, 2000, 1000, 2000],
    );
    assert.equal(new Set(scopes.slice(1, 4).flatMap((scope) => [...(scope ?? [])])).size, intents.size + 1);
    over.abort();
    await acting;
  });

  test("handles the other VMs if the plan for one fails, and reports that error", async () => {
    let handled: readonly string[] = [];
    const { clock, loop } = loopOver({
      name: "planning",
      async reconcile(pass) {
        handled = await planEach(pass, ["first", "odd", "last"], (vmId) => {
          if (vmId === "odd") throw new BlixardError("REQUEST_TOO_LARGE", "the record is too large");
          return vmId;
        });
        return nothingDone;
      },
    });
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    await clock.advance(50);
    assert.deepEqual(handled, ["first", "last"]);
    assert.equal(loop.passes()[0]?.lastError?.message, "the record is too large");
    over.abort();
    await acting;
  });

  test("reports what each loop did in its last pass, and its last error", async () => {
    const work = [
      async () => outcomeOf(undefined, { placed: 2, pending: 0 }),
      async () => {
        throw new BlixardError("STORE_UNAVAILABLE", "no store", { cause: new Error("no leader") });
      },
      async () => nothingDone,
    ];
    const { clock, loop } = loopOver({ name: "placement", reconcile: () => (work.shift() ?? assert.fail())() });
    const over = new AbortController();
    const startTimeMs = clock.now();
    const acting = loop.act(term(over.signal));
    await clock.advance(0);
    assert.deepEqual(loop.passes(), [
      { name: "placement", startTimeMs, durationMs: 0, changes: { placed: 2 }, lastError: undefined },
    ]);
    await clock.advance(1100);
    const lastError = { timeMs: startTimeMs + 1000, code: "STORE_UNAVAILABLE", message: "no store: no leader" };
    assert.deepEqual(loop.passes(), [
      { name: "placement", startTimeMs: startTimeMs + 1100, durationMs: 0, changes: {}, lastError },
    ]);
    over.abort();
    await acting;
    assert.deepEqual(loop.passes(), [], "another node leads now");
  });

  test("is woken by objects of the kinds that its reconciler names, and by no others", async () => {
    const passes: unknown[] = [];
    const { clock, loop, feed } = loopOver({
      name: "networks",
      kinds: ["network"],
      reconcile: async ({ objectIds }) => {
        passes.push(objectIds);
        return nothingDone;
      },
    });
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    for (const kind of ["project", "network"]) {
      await clock.advance(10);
      feed.publish(1n, [{ kind: "object", of: kind, ids: [`a ${kind}`] }]);
    }
    await clock.advance(10);
    assert.deepEqual(passes, [undefined, new Set(["a network"])]);
    over.abort();
    await acting;
  });

  test("pauses after errors of the store, for longer each time, and continues afterwards", async () => {
    let passes = 0;
    const { clock, loop, telemetry } = loopOver({
      name: "failing",
      reconcile: async () => {
        passes++;
        if (passes < 6) throw new BlixardError("STORE_UNAVAILABLE", "no store");
        return nothingDone;
      },
    });
    const over = new AbortController();
    const acting = loop.act(term(over.signal));
    await clock.advance(1500);
    assert.equal(passes, 5, "after 0, 100, 300, 700 and 1500 ms");
    await clock.advance(2000);
    assert.equal(passes, 6);
    assert.equal(telemetry.logs.filter((log) => log.level === "warn").length, 1, "said once");
    over.abort();
    await acting;
  });

  test("stops when a write reports that another server is leader", async () => {
    let ended = false;
    const { loop } = loopOver({
      name: "deposed",
      reconcile: async () => {
        throw new BlixardError("NOT_LEADER", "another leads");
      },
      termEnded: () => (ended = true),
    });
    await assert.rejects(loop.act(term(new AbortController().signal)), { code: "NOT_LEADER" });
    assert.ok(ended);
  });
});
