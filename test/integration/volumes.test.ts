/** What users may and may not do with volumes, through the commands and the real API. No node runs the VMs. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { nameOf } from "#kinds/kind.ts";
import { volumeKind, withData } from "#kinds/declared/volume.ts";
import { objectKey } from "#store/kv/keys.ts";
import { objectCodec } from "#store/records/codecs.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { createApplyScene, vmTable } from "#test/support/apply-scene.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { outcomesOf } from "#test/support/outcomes.ts";
import { aDiskSet } from "#test/support/placement-fixtures.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";

async function createScene(context: TestContext) {
  const scene = await createApplyScene(context);
  const { api } = scene;
  const run = (line: string) => scene.succeed(...line.split(" "));
  await api.nodes.register({ registration: aRegistration(), instanceId: "i", leaseTtlMs: 600_000 });
  await run("volume create data --size 1GiB");
  return {
    ...scene,
    run,
    async refuse(line: string, message: RegExp): Promise<void> {
      const { exitCode, errors } = await scene.run(...line.split(" "));
      assert.notEqual(exitCode, 0, line);
      assert.match(errors, message);
    },
    /** A node has a file of it. */
    async fill(name: string): Promise<void> {
      const volume = api.cache.snapshot().object(volumeKind, "default", name) ?? assert.fail();
      const diskSets = [aDiskSet({ ownerId: volume.metadata.id })];
      const put = putRecord(
        objectKey(nameOf(volumeKind, volume)),
        objectCodec(volumeKind),
        withData(volume, { hasData: true, diskSets }),
      );
      await api.cache.waitForRevision((await api.store.transact({ compare: [], success: [put] })).revision);
    },
  };
}

test("bad input gets an error that says what to do", async (context) => {
  const { run, refuse } = await createScene(context);
  await run("vm create db --image app --volume data:/var/lib/data/");
  assert.match(await run("volume list"), /^data +1 GiB +attaching +db:\/var\/lib\/data /m);
  assert.match(await run("vm get db"), /^Volumes +data 1 GiB at \/var\/lib\/data /m);
  await refuse("vm create other --image app --volume data", /VM db uses volume data, and only one.*volume detach/s);
  await refuse("volume delete data", /is used by VM db.*volume detach data/s);
  await refuse("volume update data --size 512MiB", /volumes cannot shrink.*at least 1 GiB/s);
  await refuse("volume update data --copies 2", /its number of copies cannot change/);
  await refuse("volume create a-name-that-is-much-too-long --size 1GiB", /1 to 20 lower-case/);
  await refuse("vm create other --image app --volume missing", /there is no volume missing/);
  await refuse("vm create other --image v1 --volume data:/data", /not a container image/);
  for (const path of ["/proc/x", "/etc/", "/etc/hosts"])
    await refuse(`vm create other --image app --volume data:${path}`, /the guest itself needs/);
  await refuse("vm create other --image app --shm-size 1GiB", /part of the VM's 256MiB of memory/);
  await refuse("vm create other --image v1 --shm-size 64MiB", /not a container image/);
  await refuse("vm create other --image app --volume data:/a/../b", /is not a path for a disk/);
  await refuse("vm create other --image app --volume data --disk name=data,size=1GiB", /a disk named "data", too/);
  await refuse("vm update db --on-node-loss restart", /only starts where its data is/);
  await run("volume detach data");
  await run("vm create other --image app --volume data");
});

test("a disk or a volume with a path has at least 64 MiB", async (context) => {
  const { run, refuse, diff, apply } = await createScene(context);
  const tooSmall = /small has 63MiB, and needs at least 64MiB/;
  await refuse("vm create db --image app --disk name=small,size=63MiB,path=/data", tooSmall);
  const file = (size: string) =>
    `[[volume]]\nname = "small"\nsize = "${size}"\n${vmTable("db", 'volumes = ["small:/data"]')}`;
  assert.match((await diff(file("63MiB"))).errors, tooSmall);
  await run("volume create small --size 63MiB");
  await refuse("vm create db --image app --volume small:/data", tooSmall);
  await run("vm create db --image app");
  await refuse("volume attach small:/data db", /volume update small --size 64MiB/);
  await refuse("vm update db --disk name=small,size=63MiB,path=/data", tooSmall);
  assert.equal((await apply(file("64MiB"))).errors, "");
});

test("of two VMs that want a volume at the same moment, one gets it", async (context) => {
  const { run } = await createScene(context);
  const outcomes = await outcomesOf(["a", "b"].map((vm) => run(`vm create ${vm} --image app --volume data`)));
  const refusals = outcomes.filter((outcome) => outcome !== "fulfilled");
  assert.equal(refusals.length, 1, outcomes.join("\n"));
  assert.match(String(refusals), /VM [ab] uses volume data, and only one VM can/);
});

test("every copy of a volume counts towards the quota once, whether a VM uses it or not", async (context) => {
  const { run, refuse, apply } = await createScene(context);
  await run("project update default --max-disk 6GiB");
  await run("volume create both --size 2GiB --copies 2");
  await run("vm create db --image app --volume both");
  await refuse("volume update data --size 2GiB", /exceeds the quota.*volume both \(4 GiB\)/s);
  const { errors } = await apply(["x", "y"].map((name) => `[[volume]]\nname = "${name}"\nsize = "600MiB"\n`).join(""));
  assert.match(errors, /with volume y, the apply exceeds the quota/);
  assert.equal(await run("volume list -q"), "both\ndata\n");
});

test("a file declares volumes with their VMs, its export changes nothing, and pruning spares what is protected", async (context) => {
  const { run, refuse, apply, diff } = await createScene(context);
  const volume = '[[volume]]\nname = "pgdata"\nsize = "1GiB"\ncopies = 2\nprotect = true\n';
  const file = volume + vmTable("db", 'volumes = ["pgdata:/data"]', "protect = true") + vmTable("web");
  assert.equal((await apply(file)).errors, "Memory: 512 MiB for 2 VMs.\n");
  for (const text of [file, await run("export")]) assert.equal((await diff(text)).exitCode, 0, text);
  await refuse("vm delete db", /VM db is protected.*--unprotect/s);
  const { errors } = await apply(vmTable("web"), "--prune", "--delete-disks");
  assert.match(errors, /VM db is protected/);
  assert.match(errors, /volume pgdata is protected/);
  await run("vm update db --unprotect");
  await run("vm delete db");
  await refuse("volume delete pgdata", /volume pgdata is protected/);
  await run("volume update pgdata --unprotect");
  await run("volume delete pgdata");
});

test("a deleted volume frees its name, and comes back once for each request, until it is purged", async (context) => {
  const { run, refuse, fill } = await createScene(context);
  await fill("data");
  assert.match(await run("volume delete data"), /To undo this within a day: blixard trash restore data/);
  assert.equal(await run("volume list -q --all-projects"), "");
  assert.match(await run("trash list"), /^data +volume .* 1 GiB .* 23h$/m);
  await run("volume create data --size 2GiB");
  await refuse("trash restore data", /already exists.*--as NAME/s);
  for (const _ of [1, 2])
    assert.equal(await run("trash restore data --as old --operation-id undo"), "volume old is restored\n");
  await refuse("trash purge data --operation-id undo", /OPERATION_ID_REUSED/);
  assert.equal(await run("volume list -q"), "data\nold\n");
  await run("volume delete old --purge");
  await refuse("trash restore old", /the trash has no item old/);
});

test("a project cannot fill its nodes through the trash, but it can always delete and restore", async (context) => {
  const { run, refuse, fill } = await createScene(context);
  await run("project update default --max-disk 1500MiB");
  await fill("data");
  await run("volume delete data");
  await run("volume create next --size 1GiB");
  await fill("next");
  await run("volume delete next");
  await refuse("volume create third --size 1GiB", /gets no more disk space.*it has 2 GiB.*blixard trash purge/s);
  await run("trash restore data");
  await run("volume delete data --purge");
  await run("volume create third --size 1GiB");
});

test("a lost volume goes back to its earlier data after a confirmation, once for each request", async (context) => {
  const { api, run, refuse } = await createScene(context);
  await refuse("trash restore data --yes", /the trash has no item data/);
  const volume = api.cache.snapshot().object(volumeKind, "default", "data") ?? assert.fail("there is a volume");
  const older = aDiskSet({ ownerId: volume.metadata.id, state: "older", timeMs: Date.UTC(2026, 11, 24, 3) });
  const taken = putRecord(
    objectKey(nameOf(volumeKind, volume)),
    objectCodec(volumeKind),
    withData(volume, { hasData: true, diskSets: [older] }),
  );
  await api.cache.waitForRevision((await api.store.transact({ compare: [], success: [taken] })).revision);
  assert.match(await run("volume get data"), /node-1 has it as of 2026-12-24 03:00 UTC: `blixard trash restore 0+1`/);
  await refuse("trash restore data", /volume data .* written after 2026-12-24T03:00\S+ is lost.*--yes/s);
  for (const _ of [1, 2])
    assert.match(await run(`trash restore ${older.id} --yes --operation-id back`), /goes back to its older data/);
  await refuse("trash restore data --yes", /the trash has no item data/);
  assert.match(await run("volume list"), /^data .* detached/m);
});

test("on a terminal, deleting a VM with a persistent disk asks first", async (context) => {
  const { run, environment, vmNames } = await createScene(context);
  await run("vm create db --image v1");
  for (const [answer, left] of [
    ["n\n", ["db"]],
    ["y\n", []],
  ] as const) {
    const io = new FakeCliIo({ environment, terminal: true, input: [answer] });
    await runCli(["vm", "delete", "db"], io);
    assert.match(io.errors, /This deletes the disks of VM db \(root\).*Continue\?/s);
    assert.deepEqual(vmNames(), left);
  }
});
