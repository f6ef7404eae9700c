import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { TCG_CPU } from "#model/cluster/processor.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import { createPreparedGuestStore } from "./prepared-guest-store.ts";

const machine = aSavedMachine({ cpu: TCG_CPU });
const host = { capabilities: machine };
const image = { hasDisk: true };

/** @param othersUsed the store already has a guest for each of these times */
async function keepGuest(context: TestContext, othersUsed: readonly Date[] = []) {
  const directory = await mkdtemp(join(tmpdir(), "blixard-prepared-"));
  context.after(() => rm(directory, { recursive: true }));
  for (const [index, time] of othersUsed.entries()) {
    const folder = join(directory, "prepared", `other-${index}`);
    await mkdir(folder, { recursive: true });
    await writeFile(join(folder, "guest.json"), "");
    await utimes(join(folder, "guest.json"), time, time);
  }
  const store = createPreparedGuestStore(join(directory, "prepared"), createSystemClock());
  const files = (["memory", "devices", "disk"] as const).map((role) => ({
    role,
    path: join(directory, role),
    sizeBytes: 10,
  }));
  for (const { role, path } of files) await writeFile(path, `its ${role}`);
  await store.keep("key", {
    guest: { machine, bootMs: 900 },
    files,
    data: (async function* () {})(),
    [Symbol.asyncDispose]: async () => undefined,
  });
  return { store, folder: join(directory, "prepared", "key") };
}

test("a prepared guest is found by its key, on the same kind of machine", async (context) => {
  const { store } = await keepGuest(context);
  const found = await store.find("key", host, image);
  assert.equal(found?.bootMs, 900);
  assert.equal(await readFile(found.memoryPath, "utf8"), "its memory");
  assert.equal(await store.find("key", { capabilities: { ...machine, accelerator: "kvm" } }, image), undefined);
  assert.equal(await store.find("other", host, image), undefined);
});

for (const name of ["guest.json", "memory", "devices", "disk"]) {
  test(`a VM boots if the file ${name} of its prepared guest is damaged`, async (context) => {
    const { store, folder } = await keepGuest(context);
    await writeFile(join(folder, name), "other data");
    assert.equal(await store.find("key", host, image), undefined);
  });
}

test("guests that were used while the clock was ahead make room for a new one", async (context) => {
  const tomorrow = Array.from({ length: 20 }, () => new Date(Date.now() + 86_400_000));
  const { store } = await keepGuest(context, tomorrow);
  assert.equal((await store.find("key", host, image))?.bootMs, 900);
});
