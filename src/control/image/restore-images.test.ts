import assert from "node:assert/strict";
import { test } from "node:test";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { createMemoryKeyValueStore } from "#test/support/memory-store/memory-key-value-store.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { aDeletion, anImage } from "#test/support/store-fixtures.ts";
import { restoreImages } from "./restore-images.ts";

const digest = (digits: string): string => `sha256:${digits.repeat(32)}`;

test("images without a record are registered again, with another name if theirs is in use", async () => {
  const repository = createImageRepository(createMemoryKeyValueStore({ clock: createManualClock() }));
  const { logger } = createMemoryTelemetry();
  let operations = 0;
  const newOperationId = (): string => `restore-${operations++}`;
  const names = async () => (await repository.list()).map(({ value }) => `${value.name} ${value.digest.slice(7, 9)}`);
  const kept = [
    anImage({ name: "debian", digest: digest("aa") }),
    anImage({ name: "alpine", digest: digest("bb") }),
    anImage({ name: "old", digest: digest("cc") }),
  ];
  await repository.create(anImage({ name: "alpine", digest: digest("dd"), operationId: "a" }));
  await repository.create(anImage({ name: "old", digest: digest("cc"), operationId: "b" }));
  await repository.delete(aDeletion({ name: "old", operationId: "delete-old", timeMs: 1 }));
  const expected = ["alpine dd", "alpine-bbbbbbbbbbbb bb", "debian aa"];
  for (let starts = 0; starts < 2; starts++) {
    await restoreImages({ kept, repository, newOperationId, logger });
    assert.deepEqual(await names(), expected, "what a user deleted stays deleted");
  }
});

test("records of deletions are removed after 90 days, and when the image is imported again", async () => {
  const repository = createImageRepository(createMemoryKeyValueStore({ clock: createManualClock() }));
  for (const name of ["one", "two", "three"]) await repository.create(anImage({ name, operationId: `import-${name}` }));
  await repository.delete(aDeletion({ name: "one", operationId: "delete-one", timeMs: 0 }));
  await repository.delete(aDeletion({ name: "two", operationId: "delete-two", timeMs: 1000 }));
  await repository.create(anImage({ name: "two", operationId: "again" }));
  assert.deepEqual(
    (await repository.deletions()).map(({ name }) => name),
    ["one"],
  );
  await repository.delete(aDeletion({ name: "three", operationId: "delete-three", timeMs: 91 * 24 * 3600_000 }));
  assert.deepEqual(
    (await repository.deletions()).map(({ name }) => name),
    ["three"],
  );
});
