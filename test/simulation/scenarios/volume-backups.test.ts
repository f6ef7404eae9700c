/** Volumes in backups and restores: which ones a backup has, which names they get, and what an apply does afterwards. */
import assert from "node:assert/strict";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { type BackupJob, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetService } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { jobIdOf } from "#control/backup/backup-environment.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { backupJobKey } from "#store/kv/keys.ts";
import { backupJobCodec } from "#store/records/codecs.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import type { Request } from "../workload/calls.ts";
import { targetSpecOf } from "../workload/object-operations.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { addTarget, MINUTE_MS } from "./backup-steps.ts";
import { startWeb } from "./release-steps.ts";
import { scenario, type Scene, WITH_DISK } from "./scene.ts";

/** A file declares the VM `db` with the volume `pgdata`. The guest has written more since their backup. */
async function withDatabase(scene: Scene) {
  const backups = scene.client(BackupService);
  const { targets } = scene.cluster;
  targets.durationOf = (work) => (work === "transfer" ? 10_000 : 10);

  async function apply({ swapVolumes = false } = {}) {
    const volume = { kind: "volume", spec: { sizeBytes: String(MEBIBYTE) } };
    const messages: Request<typeof ApplyService.method.apply>[] = [
      { message: { case: "header", value: { name: "shop.toml", set: "shop", prune: true, swapVolumes } } },
      {
        message: {
          case: "declarations",
          value: {
            items: [
              { name: "pgdata", content: { case: "object", value: volume } },
              { name: "db", content: { case: "vm", value: { spec: { image: "small", volumes: ["pgdata"] } } } },
            ],
          },
        },
      },
    ];
    const { plan } = await scene.settle(scene.client(ApplyService).apply(ReadableStream.from(messages)));
    return plan ?? assert.fail("there is a plan");
  }

  async function finish({ id }: BackupJob): Promise<BackupJob> {
    const look = () => scene.cluster.view().backups.jobs.get(id) ?? assert.fail("the job exists");
    await scene.settle(scene.until("the end of the job", () => hasEnded(look())));
    return look();
  }

  const contentOf = ({ backupId }: BackupJob) =>
    [...targets.places.values()][0]?.get(backupId)?.contents.get("pgdata") ?? assert.fail("the backup has pgdata");
  await scene.client(BackupTargetService).createBackupTarget({ name: "vault", spec: targetSpecOf("default") });
  assert.deepEqual((await apply()).problems, []);
  return {
    backups,
    apply,
    finish,
    contentOf,
    backedUp: contentOf(await finish(await backups.createBackup({ vm: "db" }))),
    restore: (fields: object) => backups.restoreBackup({ backup: { name: "db" }, ...fields }),
    detach: () => scene.settle(scene.vms.updateVm({ vm: "db", removedVolumes: ["pgdata"] })),
    volumeNames: async () => (await scene.volumes.listVolumes({})).items.map(({ metadata }) => metadata?.name),
  };
}

scenario(
  "a restore replaces data only with a flag, the next apply keeps it, and the trash has the rest",
  async (scene) => {
    const { restore, finish, apply, backedUp } = await withDatabase(scene);
    await scene.change("delete", "db");
    await assert.rejects(restore({}), { code: "OBJECT_NAME_TAKEN", hint: /--replace-volumes/ });
    const { message } = await finish(await restore({ replaceVolumes: true }));
    assert.match(message, /the earlier volume pgdata becomes pgdata-old; pgdata-old is deleted/);
    const { changes, problems } = await apply();
    assert.deepEqual([...changes, ...problems], []);
    assert.equal(scene.foundOn("pgdata"), backedUp);

    await scene.client(TrashService).restoreFromTrash({ item: "pgdata-old" });
    await scene.createVm("reader", { volumes: ["pgdata-old"] });
    assert.ok((scene.foundOn("pgdata-old") ?? 0) > backedUp);
  },
);

scenario("a policy keeps a VM's last backup with a detached volume until the volume is deleted", async (scene) => {
  const { stored, addPolicy } = await addTarget(scene);
  const countWithVolume = () =>
    [...stored.values()].filter(({ vmName, contents }) => vmName === "db" && contents.has("pgdata")).length;
  await scene.volumes.createVolume({ name: "pgdata", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { ...WITH_DISK, volumes: ["pgdata"] });
  await addPolicy({ keepLast: 1 });
  await scene.until("a backup", () => stored.size > 0);
  await scene.pass(5_000);
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["pgdata"] });
  await scene.pass(3 * MINUTE_MS);
  assert.equal(countWithVolume(), 1);
  await scene.volumes.deleteVolume({ name: "pgdata" });
  await scene.until("its expiry", () => countWithVolume() === 0);
});

scenario(
  "a policy counts the members that had a volume together, but not those of a later volume with its name",
  { nodes: 1, servers: 1 },
  async (scene) => {
    const { stored, addPolicy, untilQuiet } = await addTarget(scene);
    const createVolume = () => scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
    /** Resolves with the ID of the present member when that has a backup. */
    async function backUpMember(): Promise<string> {
      const { id } = web.members()[0]?.intent ?? assert.fail("the group has no member");
      await scene.until("its backup", () => stored.values().some(({ vmId }) => vmId === id)).then(untilQuiet);
      return id;
    }
    const backedUp = () => [...stored.values()].map(({ vmId }) => vmId);
    await createVolume();
    const web = await startWeb(scene, { count: 1, canary: { seconds: 0n } }, { volumes: ["data"] });
    await addPolicy({ keepLast: 1 });
    await backUpMember();
    await web.release("good").then(() => web.expectSuccess());
    const second = await backUpMember();
    assert.deepEqual(backedUp(), [second]);

    await scene.settle(web.groups.deleteGroup({ name: "web" }));
    await scene.volumes.deleteVolume({ name: "data" }).then(createVolume);
    await web.groups.createGroup({ name: "web", spec: { count: 1, vm: { image: "small", volumes: ["data"] } } });
    await scene.pass();
    const third = await backUpMember();
    assert.deepEqual(backedUp(), [second, third]);
  },
);

scenario("a restore replaces neither an attached volume nor a protected one", async (scene) => {
  const { restore, detach } = await withDatabase(scene);
  await assert.rejects(restore({ name: "copy", replaceVolumes: true }), { code: "OBJECT_IN_USE" });
  await detach();
  await scene.volumes.updateVolume({ name: "pgdata", spec: { protect: true } });
  await assert.rejects(restore({ name: "copy", replaceVolumes: true }), { code: "DELETION_PROTECTED" });
});

for (const [subject, volume] of [
  ["VM", ""],
  ["volume", "pgdata"],
]) {
  scenario(`a cancelled restore of a ${subject} leaves the volume that it would have replaced`, async (scene) => {
    const { backups, restore, finish, apply, volumeNames, backedUp } = await withDatabase(scene);
    await scene.change("delete", "db");
    const job = await restore({ volume, replaceVolumes: true });
    await scene.pass(3000);
    assert.deepEqual(await volumeNames(), ["pgdata", "pgdata-old"]);
    await assert.rejects(scene.createVm("early", { volumes: ["pgdata"] }), { code: "OBJECT_IN_USE" });
    await backups.cancelBackupJob({ name: job.id });
    assert.equal((await finish(job)).failure?.detail?.code, "CANCELLED");
    assert.deepEqual(await volumeNames(), ["pgdata"]);
    await apply();
    assert.ok((scene.foundOn("pgdata") ?? 0) > backedUp);
  });

  scenario(
    `a restore of a ${subject} replaces a volume although all daemons restart again and again`,
    async (scene) => {
      const { restore, finish, apply, volumeNames, backedUp } = await withDatabase(scene);
      await scene.change("delete", "db");
      const job = await restore({ volume, replaceVolumes: true });
      const view = () => scene.cluster.view();
      const stages: readonly (() => unknown)[] = [
        () => view().object(volumeKind, "default", "pgdata-old"),
        () => view().backups.jobs.get(job.id)?.attempts,
        () => view().backups.jobs.get(job.id)?.restore?.isComplete,
      ];
      for (const isReached of stages) {
        await scene.until("the next stage", isReached, { stepMs: 2 });
        for (const machine of scene.machines) machine.killDaemon();
        for (const machine of scene.machines) machine.start();
      }
      assert.equal((await finish(job)).failure, undefined);
      assert.deepEqual(await volumeNames(), ["pgdata"]);
      await apply();
      assert.equal(scene.foundOn("pgdata"), backedUp);
    },
  );
}

scenario("a restore fills an empty volume, whose settings stay", async (scene) => {
  const { restore, finish, volumeNames, backedUp } = await withDatabase(scene);
  await scene.change("delete", "db");
  await scene.volumes.deleteVolume({ name: "pgdata" });
  const spec = { sizeBytes: 2n * MEBIBYTE, copies: 2, protect: true };
  await scene.volumes.createVolume({ name: "pgdata", spec });
  assert.match((await finish(await restore({}))).message, /the empty volume pgdata is filled$/);
  assert.deepEqual(await volumeNames(), ["pgdata"]);
  assert.partialDeepStrictEqual((await scene.volumes.getVolume({ name: "pgdata" })).spec, spec);
  assert.equal(scene.foundOn("pgdata"), backedUp);
});

scenario("a restore says at once and at its end which name it invents", async (scene) => {
  const { restore, finish } = await withDatabase(scene);
  const job = await restore({ name: "copy" });
  assert.deepEqual(job.restore?.changes, ["volume pgdata is restored as pgdata-2"]);
  assert.match((await finish(job)).message, /volume pgdata is restored as pgdata-2/);
});

scenario("an apply swaps a restored volume for the declared one only with a flag", async (scene) => {
  const { restore, finish, apply } = await withDatabase(scene);
  await scene.change("delete", "db");
  await finish(await restore({ volumeNames: { pgdata: "good" } }));
  assert.match((await apply()).problems[0]?.message ?? "", /would get volume pgdata in place of volume good/);
  await apply({ swapVolumes: true });
  assert.deepEqual((await scene.vm("db")).spec.volumes, ["pgdata"]);
});

scenario("a volume stays with its VM until the backup has it, which lists it", async (scene) => {
  const { backups, finish, detach } = await withDatabase(scene);
  const job = await backups.createBackup({ vm: "db" });
  await assert.rejects(detach(), { code: "OBJECT_IN_USE", hint: /backup job wait/ });
  await finish(job);
  const { disks } = await backups.getBackup({ backup: { name: job.backupId } });
  assert.partialDeepStrictEqual(disks, [{ name: "pgdata", sizeBytes: MEBIBYTE }]);
  await detach();
});

scenario("a backup fails if a detach has overtaken it, even if another volume has the name", async (scene) => {
  const { backups, finish, detach, apply } = await withDatabase(scene);
  const earlier = await backups.createBackup({ vm: "db" });
  await finish(earlier);
  await detach();
  await scene.volumes.deleteVolume({ name: "pgdata" });
  await apply();
  // A server whose cache lacks these changes would store this job.
  const job = { ...earlier, id: jobIdOf("default", "late"), backupId: "late" };
  await scene.cluster.store.transact({ compare: [], success: [putRecord(backupJobKey(job.id), backupJobCodec, job)] });
  await scene.pass();
  assert.match((await finish(job)).failure?.message ?? "", /pgdata has left VM db/);
});

scenario("a detached volume is backed up and restored without a VM", async (scene) => {
  const { backups, finish, detach, contentOf } = await withDatabase(scene);
  await detach();
  const content = contentOf(await finish(await backups.createBackup({ vm: "pgdata" })));
  const backup = { name: "pgdata" };
  await assert.rejects(backups.verifyBackup({ backup, boot: true }), { message: /no VM/ });
  await finish(await backups.restoreBackup({ backup, name: "copy" }));
  assert.deepEqual(await scene.vmNames(), ["db"]);
  await scene.createVm("reader", { volumes: ["pgdata", "copy"] });
  assert.deepEqual([scene.foundOn("pgdata"), scene.foundOn("copy")], [content, content]);
});

scenario("a volume that a user deletes while it is restored leaves no file", async (scene) => {
  const { restore, finish } = await withDatabase(scene);
  const listFiles = () =>
    scene.machines.flatMap(({ host }) => host.storedDisks()).filter(({ path }) => path.startsWith("volumes/"));
  const job = await restore({ volume: "pgdata", name: "copy" });
  await scene.pass(1000);
  const { assigned } = await scene.volumes.getVolume({ name: "copy" });
  assert.partialDeepStrictEqual(assigned, { hasData: false, diskSets: [{ state: "receiving" }] });
  await scene.volumes.deleteVolume({ name: "copy" });
  assert.equal((await finish(job)).failure?.detail?.code, "OBJECT_NOT_FOUND");
  await scene.pass();
  assert.deepEqual(listFiles(), []);
});

scenario("the backup of a paused VM whose volumes have changed fails at once", async (scene) => {
  const { backups, finish } = await withDatabase(scene);
  await scene.change("pause", "db");
  await scene.vms.updateVm({ vm: "db", removedVolumes: ["pgdata"] });
  const { failure } = await finish(await backups.createBackup({ vm: "db" }));
  assert.match(failure?.message ?? "", /change only when it runs/);
});

scenario("the restore of a volume fails as soon as its node is removed", async (scene) => {
  const { restore, finish, volumeNames } = await withDatabase(scene);
  const job = await restore({ volume: "pgdata", name: "copy" });
  await scene.pass(1000);
  const machine = scene.machine(scene.cluster.view().backups.jobs.get(job.id)?.restore?.nodeId);
  machine.destroy();
  await scene.pass();
  await scene.nodes.removeNode({ node: machine.id, force: true });
  assert.match((await finish(job)).failure?.message ?? "", /was removed/);
  assert.deepEqual(await volumeNames(), ["pgdata"]);
});

scenario("the backup of a detached volume does not wait for those of VMs that have no node", async (scene) => {
  const backups = await addTarget(scene);
  await scene.volumes.createVolume({ name: "data", spec: { sizeBytes: MEBIBYTE } });
  await scene.createVm("db", { volumes: ["data"] });
  await scene.purge("db");
  for (const name of ["first", "second"]) {
    await scene.createVm(name, { ...WITH_DISK, memoryBytes: 2n ** 40n });
    await backups.begin(name);
  }
  await backups.make("data");
});
