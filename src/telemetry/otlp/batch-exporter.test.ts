// When the queue sends: without a network, with time that the test moves.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createInertMetrics } from "../metrics/inert-metrics.ts";
import { type BatchExporter, createBatchExporter } from "./batch-exporter.ts";
import type { Delivery } from "./signal-sender.ts";

const BATCH_DELAY_MS = 1_000;
const BROKEN = -1;
const origin = { resource: { attributes: { "service.name": "blixard" } }, scope: { name: "blixard" } };

interface Scene {
  readonly clock: ManualClock;
  readonly exporter: BatchExporter<number>;
  /** How many items each request had that the sender was given. */
  readonly sent: readonly number[];
  /** Number of items and reason of each loss. */
  readonly lost: readonly string[];
  /** The destination takes what it was given last. */
  answer(): Promise<void>;
}

function createScene(batchSize: number, queueSize = 1_000): Scene {
  const clock = createManualClock();
  const sent: number[] = [];
  const lost: string[] = [];
  const unanswered: ((delivery: Delivery) => void)[] = [];
  const exporter = createBatchExporter<number>({
    sender: {
      accepts: () => true,
      deliver: ({ items }) => {
        sent.push(items);
        const { promise, resolve } = Promise.withResolvers<Delivery>();
        unanswered.push(resolve);
        return promise;
      },
      abandon: (items, errorType) => lost.push(`${items} ${errorType}`),
    },
    encoding: {
      originOf: () => origin,
      write(writer, field, item) {
        if (item === BROKEN) throw new Error("cannot be encoded");
        writer.uint(field, item);
      },
    },
    kind: "span",
    index: 0,
    metrics: createInertMetrics(),
    clock,
    tasks: strictTasks(),
    limits: { queueSize, batchSize, scheduleDelayMs: BATCH_DELAY_MS },
  });
  return {
    clock,
    exporter,
    sent,
    lost,
    async answer() {
      unanswered.shift()?.("delivered");
      await clock.advance(0);
    },
  };
}

function enqueue({ exporter }: Scene, count: number): void {
  for (let item = 0; item < count; item++) exporter.enqueue(item);
}

test("new items wait for a full batch while a request is in progress, so that its response does not cause a small request", async () => {
  const scene = createScene(10);
  enqueue(scene, 3);
  await scene.clock.advance(BATCH_DELAY_MS);
  assert.deepEqual(scene.sent, [3]);
  enqueue(scene, 1);
  await scene.answer();
  enqueue(scene, 4);
  await scene.clock.advance(BATCH_DELAY_MS - 1);
  assert.deepEqual(scene.sent, [3], "within the delay");
  await scene.clock.advance(1);
  assert.deepEqual(scene.sent, [3, 5]);
});

test("a full batch is sent immediately, with all items that are due", async () => {
  const scene = createScene(10);
  enqueue(scene, 10);
  await scene.clock.advance(0);
  assert.deepEqual(scene.sent, [10]);
  enqueue(scene, 23);
  await scene.answer();
  await scene.answer();
  assert.deepEqual(scene.sent, [10, 10, 10], "full ones follow each other");
  await scene.answer();
  assert.deepEqual(scene.sent, [10, 10, 10]);
  await scene.clock.advance(BATCH_DELAY_MS);
  assert.deepEqual(scene.sent, [10, 10, 10, 3]);
});

test("a flush also sends incomplete batches and items that arrive meanwhile", async () => {
  const scene = createScene(10);
  enqueue(scene, 2);
  const flushed = scene.exporter.flush();
  enqueue(scene, 1);
  await scene.answer();
  await scene.answer();
  await flushed;
  assert.deepEqual(scene.sent, [2, 1]);
});

test("an item that cannot be encoded is lost alone", async () => {
  const scene = createScene(10);
  enqueue(scene, 2);
  scene.exporter.enqueue(BROKEN);
  enqueue(scene, 1);
  await scene.clock.advance(BATCH_DELAY_MS);
  assert.deepEqual(scene.sent, [3]);
  assert.deepEqual(scene.lost, ["1 encoding_failed"]);
});

test("a batch is never larger than the queue", () => {
  const { exporter, sent } = createScene(10, 3);
  for (const item of [1, 2, 3]) exporter.enqueue(item);
  assert.deepEqual(sent, [3]);
});
