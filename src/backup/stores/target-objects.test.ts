import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { ObjectStore } from "./object-store.ts";
import { useObjects } from "./target-objects.ts";

const CHUNK = Buffer.alloc(2 ** 21);
const KEYS = Array.from({ length: 8 }, (_, index) => `chunks/${index}`);

/** A store behind a link that its transfers share. Its time passes only while `run` waits for work. */
function behindLink(link: { bytesPerSecond: number; isDown?: boolean }) {
  const clock = createManualClock();
  const transfers = new Set<{ restBytes: number; readonly done: () => void }>();
  const seen = { mostTransfers: 0 };
  const send = (restBytes: number, signal: AbortSignal): Promise<undefined> =>
    new Promise((resolve) => {
      const transfer = { restBytes, done: () => resolve(undefined) };
      transfers.add(transfer);
      signal.addEventListener("abort", () => transfers.delete(transfer));
    });
  const store: Pick<ObjectStore, "name" | "isRemote" | "get" | "put" | "stat"> = {
    name: "s3://bucket",
    isRemote: true,
    get: (_key, signal) => send(CHUNK.length, signal),
    put: (_key, data, signal) => send(data.length, signal),
    stat: (_key, signal) => send(0, signal),
  };

  async function run(work: readonly Promise<unknown>[]): Promise<readonly string[]> {
    const outcomes: string[] = [];
    for (const each of work) {
      void each.then(
        () => outcomes.push("done"),
        (error: unknown) => outcomes.push(String(error)),
      );
    }
    for (;;) {
      await clock.advance(1_000);
      if (outcomes.length === work.length) return outcomes;
      seen.mostTransfers = Math.max(seen.mostTransfers, transfers.size);
      const shareBytes = link.bytesPerSecond / transfers.size;
      for (const transfer of link.isDown ? [] : transfers) {
        transfer.restBytes -= shareBytes;
        if (transfer.restBytes <= 0 && transfers.delete(transfer)) transfer.done();
      }
    }
  }

  return { objects: useObjects(store as ObjectStore, clock, new AbortController().signal), clock, seen, run };
}

for (const bytesPerSecond of [200_000, 10_000]) {
  test(`the chunks of a job pass a link of ${bytesPerSecond} bytes per second, in both directions`, async () => {
    const [up, down] = [behindLink({ bytesPerSecond }), behindLink({ bytesPerSecond })];
    assert.deepEqual(new Set(await up.run(KEYS.map((key) => up.objects.putChunk(key, CHUNK)))), new Set(["done"]));
    assert.deepEqual(new Set(await down.run(KEYS.map((key) => down.objects.getChunk(key)))), new Set(["done"]));
  });
}

test("chunks go one at a time on a slow link, and together again when it is fast", async () => {
  const link = { bytesPerSecond: 200_000 };
  const { objects, seen, run } = behindLink(link);
  const mostAtOnce = async (): Promise<number> => {
    seen.mostTransfers = 0;
    await run(KEYS.map((key) => objects.putChunk(key, CHUNK)));
    return seen.mostTransfers;
  };
  assert.deepEqual([await mostAtOnce(), await mostAtOnce()], [8, 1]);
  link.bytesPerSecond = 10_000_000;
  assert.deepEqual([await mostAtOnce(), await mostAtOnce()], [1, 8]);
});

test("a target that is down, or takes no data, is not waited for without end", async () => {
  for (const [isDown, withinMinutes] of [
    [true, 4],
    [false, 16],
  ] as const) {
    const { objects, clock, run } = behindLink({ bytesPerSecond: 0, isDown });
    const startMs = clock.monotonicMs();
    for (const outcome of await run(KEYS.map((key) => objects.putChunk(key, CHUNK))))
      assert.match(outcome, /did not answer within/);
    assert.ok(clock.monotonicMs() - startMs < withinMinutes * 60_000);
  }
});
