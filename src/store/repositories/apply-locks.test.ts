import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createApplyLocks } from "./apply-locks.ts";

const never = new AbortController().signal;

test("a second apply in a project gives up after a while and names the first, while other projects go on", async () => {
  const clock = createManualClock();
  const locks = createApplyLocks(createMemoryKeyValueStore({ clock }), clock);
  {
    await using first = await locks.acquire(["shop"], "user ada (shop.toml)", never);
    const second = assert.rejects(locks.acquire(["shop", "blog"], "user bob", never), {
      code: "APPLY_IN_PROGRESS",
      message: "user ada (shop.toml) is applying changes in project shop",
    });
    await using _other = await locks.acquire(["blog"], "user eve", never);
    await clock.advance(31_000);
    await second;
    assert.equal(first.lost.aborted, false);
  }
  await using _next = await locks.acquire(["shop"], "user bob", never);
});

test("the lock of a lost server ends by itself, and that server stops writing if it returns", async () => {
  const [clock, frozen] = [createManualClock(), createManualClock()];
  const store = createMemoryKeyValueStore({ clock });
  await using first = await createApplyLocks(store, frozen).acquire(["shop"], "user ada", never);
  const waiting = createApplyLocks(store, clock).acquire(["shop"], "user ada", never);
  await clock.advance(11_000);
  await using _second = await waiting;
  await frozen.advance(4_000);
  assert.equal(first.lost.aborted, true);
});
