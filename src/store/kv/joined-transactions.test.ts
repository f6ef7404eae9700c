import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { joinTransactions, planGroups } from "./joined-transactions.ts";
import type { KeyValueStore, Transaction } from "./key-value-store.ts";

const { tracing } = createMemoryTelemetry();

function aStore() {
  const store = createMemoryKeyValueStore({ clock: createSystemClock() });
  const sent: Transaction[] = [];
  const counting: KeyValueStore = {
    ...store,
    transact(transaction, options) {
      sent.push(transaction);
      return store.transact(transaction, options);
    },
  };
  return { joined: joinTransactions(counting, tracing), sent };
}

const create = (key: string, value = 1): Transaction => ({
  compare: [{ kind: "modRevision", key, equals: 0n }],
  success: [{ kind: "put", key, value: Uint8Array.of(value) }],
  failure: [{ kind: "get", key }],
});

test("transactions that are requested at once are one call to the store", async () => {
  const { joined, sent } = aStore();
  const results = await Promise.all(["a", "b", "c"].map((key) => joined.transact(create(key))));
  assert.equal(sent.length, 1);
  assert.ok(results.every(({ succeeded }) => succeeded));
  assert.deepEqual((await joined.range("a")).entries.length, 1);
});

test("a transaction whose comparison fails affects no other, and gets its own answer", async () => {
  const { joined } = aStore();
  await joined.transact(create("taken", 7));
  const [first, refused, last] = await Promise.all(["x", "taken", "y"].map((key) => joined.transact(create(key))));
  assert.deepEqual([first?.succeeded, refused?.succeeded, last?.succeeded], [true, false, true]);
  assert.deepEqual(refused?.gets[0]?.value, Uint8Array.of(7));
});

test("a transaction that is not valid fails alone", async () => {
  const { joined } = aStore();
  const [valid, invalid] = [joined.transact(create("a")), joined.transact(create(""))];
  await assert.rejects(invalid, { code: "INVALID_ARGUMENT" });
  assert.equal((await valid).succeeded, true);
});

test("no write is lost, however many change the same keys at once", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.constantFrom("a", "b", "c", "d"), { maxLength: 40 }), async (keys) => {
      const { joined } = aStore();
      const increase = async (key: string): Promise<void> => {
        for (;;) {
          const entry = await joined.get(key);
          const value = Uint8Array.of((entry?.value[0] ?? 0) + 1);
          const compare = [{ kind: "modRevision" as const, key, equals: entry?.modRevision ?? 0n }];
          const { succeeded } = await joined.transact({ compare, success: [{ kind: "put", key, value }] });
          if (succeeded) return;
        }
      };
      await Promise.all(keys.map(increase));
      for (const key of new Set(keys)) {
        assert.equal((await joined.get(key))?.value[0], keys.filter((other) => other === key).length);
      }
    }),
    { numRuns: 50 },
  );
});

test("only independent transactions are joined, in their order and within the store's limits", () => {
  const key = fc.constantFrom("a", "b", "c", "d", "e", "f");
  const transaction = fc.record({ compares: fc.uniqueArray(key), writes: fc.uniqueArray(key) });
  fc.assert(
    fc.property(fc.array(transaction, { maxLength: 200 }), (all) => {
      const waiting = all.map(({ compares, writes }) => ({
        transaction: {
          compare: compares.map((name) => ({ kind: "exists" as const, key: name })),
          success: writes.map((name) => ({ kind: "delete" as const, key: name })),
        },
        compares: new Set(compares),
        writes: new Set(writes),
      }));
      const groups = planGroups(waiting);
      assert.deepEqual(groups.flat(), waiting);
      for (const group of groups) {
        assert.ok(group.reduce((sum, { compares, writes }) => sum + Math.max(compares.size, writes.size), 0) <= 120);
        for (const one of group) {
          for (const other of group) {
            if (one === other) continue;
            assert.ok(one.writes.isDisjointFrom(other.writes) && one.writes.isDisjointFrom(other.compares));
          }
        }
      }
    }),
  );
});

test("a transaction that compares a prefix is not grouped with an earlier write under it", () => {
  const claim = (prefix: string, holder: string) =>
    ({
      transaction: {
        compare: [{ kind: "prefixNotNewer", prefix, than: 0n }],
        success: [{ kind: "put", key: `${prefix}${holder}`, value: new Uint8Array() }],
      },
    }) as const;
  assert.deepEqual(
    planGroups([claim("80/", "a"), claim("81/", "b"), claim("80/", "c")]).map(({ length }) => length),
    [2, 1],
  );
});
