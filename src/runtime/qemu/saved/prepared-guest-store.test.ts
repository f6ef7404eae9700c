import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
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

async function keepGuest(context: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), "blixard-prepared-"));
  context.after(() => rm(directory, { recursive: true }));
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
