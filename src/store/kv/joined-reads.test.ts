import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { joinReads } from "./joined-reads.ts";
import type { KeyValueStore } from "./key-value-store.ts";

test("the reads of a thousand heartbeats need few calls, and each sees what was written before it", async () => {
  const clock = createManualClock();
  const store = createMemoryKeyValueStore({ clock });
  let calls = 0;
  const transact: KeyValueStore["transact"] = async (transaction) => {
    calls++;
    const result = await store.transact(transaction);
    await clock.delay(100);
    return result;
  };
  const joined = joinReads({ ...store, transact }, clock);
  const reads = [];
  const keys = Array.from({ length: 1_000 }, (_, index) => `/live/${index}`);
  for (const [index, key] of keys.entries()) {
    await store.transact({ compare: [], success: [{ kind: "put", key, value: Uint8Array.of(1) }] });
    reads.push(joined.get(key));
    if (index % 200 === 0) await clock.advance(30);
  }
  await clock.advance(1_000);
  assert.deepEqual(
    (await Promise.all(reads)).map((entry) => entry?.key),
    keys,
  );
  assert.ok(calls <= 12, `${calls} calls`);
});
