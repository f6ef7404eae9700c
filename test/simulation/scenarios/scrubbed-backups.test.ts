/** A policy reads its target back, a share each day, and damage is a problem until it is repaired. */
import assert from "node:assert/strict";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { SCRUB_DAYS } from "#control/backup/plan-scrubs.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { checksText } from "#view/backup-texts.ts";
import { addTarget, DAY_MS, skipTime } from "./backup-steps.ts";
import { type Scene, scenario, WITH_DISK } from "./scene.ts";

const ONE = { nodes: 1 };

async function withBackedUpVm(scene: Scene, policy: object) {
  const backups = await addTarget(scene);
  const { targets } = scene.cluster;
  targets.durationOf = (work) => (work === "transfer" ? 1000 : 10);
  await scene.createVm("db", WITH_DISK);
  await backups.addPolicy(policy);
  return {
    ...backups,
    targets,
    /** Resolves with the shares that were read afterwards. */
    async skip(days: number): Promise<readonly number[]> {
      const { length } = targets.scrubbedShares;
      skipTime(scene, days * DAY_MS);
      await scene.pass().then(backups.untilQuiet);
      return targets.scrubbedShares.slice(length);
    },
    checks: async () => (await backups.api.listBackups({})).backups.map(checksText),
  };
}

scenario(
  "each share is read once in four weeks, whatever happens to leaders and to the target",
  { servers: 3 },
  async (scene) => {
    const { make, skip, targets, problems } = await withBackedUpVm(scene, { schedule: "@yearly" });
    await make("db");
    assert.equal((await skip(1)).length, 1);
    // The cluster was down for ten days, and loses its leader while it catches up.
    skipTime(scene, 10 * DAY_MS);
    await scene.until("some shares", () => targets.scrubbedShares.length > 3);
    const leader = scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
    leader.killDaemon();
    await scene.pass(2000);
    leader.start();
    await scene.until("the other shares", () => targets.scrubbedShares.length === 11);
    targets.fault = "BACKUP_TARGET_UNAVAILABLE";
    assert.deepEqual(await skip(1), []);
    const failure = await scene.until("the problem", async () => (await problems())[0], { stepMs: 5000 });
    assert.equal(failure.title, "The scrub of target nas has failed");
    targets.fault = undefined;
    await skip(SCRUB_DAYS - 12);
    assert.deepEqual(
      targets.scrubbedShares.toSorted((a, b) => a - b),
      [...Array(SCRUB_DAYS).keys()],
    );
  },
);

scenario("a pause, --no-scrub and a wrong clock only delay the scrubs", ONE, async (scene) => {
  const { make, skip } = await withBackedUpVm(scene, { schedule: "@yearly", noScrub: true });
  const update = (change: object) => scene.client(BackupPolicyService).updateBackupPolicy({ name: "often", ...change });
  await make("db");
  assert.deepEqual(await skip(2), []);
  await update({ resetFields: ["noScrub"] });
  assert.equal((await skip(0)).length, 1);
  await update({ spec: { paused: true } });
  assert.deepEqual(await skip(100), []);
  await update({ resetFields: ["paused"] });
  assert.equal(new Set(await skip(0)).size, SCRUB_DAYS);
  assert.equal((await skip(-50)).length, 1);
  assert.equal((await skip(1)).length, 1);
});

scenario(
  "rot is a problem that names the backups, none expires for it, and the next backup heals them",
  ONE,
  async (scene) => {
    const { stored, skip, targets, problems, checks } = await withBackedUpVm(scene, {
      schedule: "0 12 * * *",
      keepLast: 5,
    });
    await skip(1);
    await skip(1);
    const ids = [...stored.keys()];
    const share = ((targets.scrubbedShares.at(-1) ?? assert.fail("nothing was read")) + 1) % SCRUB_DAYS;
    await skip(0.6);
    const shared = { backupIds: new Set(stored.keys()), share, stillIn: "db" };
    targets.rot.push(shared, { backupIds: new Set(ids.slice(0, 1)), share });
    await skip(0.4);
    await scene.until("the problem", async () => (await problems()).length > 0, { stepMs: 5000 });
    const [problem, ...others] = await problems();
    assert.deepEqual(
      [problem?.title, others.filter(({ causedBy }) => causedBy === "")],
      ["3 backups in target nas are damaged", []],
    );
    for (const id of stored.keys()) assert.ok(problem?.reason.includes(`${id} of db`));

    await skip(0.6);
    await skip(0);
    assert.deepEqual(await checks(), ["damaged", "data", "data", ""]);
    await skip(1);
    assert.equal(stored.has(ids[0] ?? ""), true);
    await skip(1);
    assert.equal(stored.has(ids[0] ?? ""), false, "it expires at its usual time");
    await scene.until("the end of the problem", async () => (await problems()).length === 0, { stepMs: 5000 });
  },
);

scenario("damage that a user finds in one backup is looked for in the others", ONE, async (scene) => {
  const { api, make, result, skip, targets, checks } = await withBackedUpVm(scene, {
    schedule: "@yearly",
    noScrub: true,
  });
  const [first, second] = [await make("db"), await make("db")];
  targets.rot.push({ backupIds: new Set([first.id, second.id]), share: 0, stillIn: "db" });
  assert.equal(await result(await api.verifyBackup({ backup: { name: second.id } })), "BACKUP_DAMAGED");
  await skip(0);
  assert.deepEqual(await checks(), ["damaged", "damaged"]);
  await make("db");
  await skip(0);
  assert.deepEqual([await checks(), targets.scrubbedShares], [["data", "data", ""], []]);
});

scenario("a repair is noticed although the target is never idle", ONE, async (scene) => {
  const { api, make, begin, halfDone, result, targets, checks } = await withBackedUpVm(scene, { schedule: "@yearly" });
  await scene.createVm("large", WITH_DISK);
  const { id } = await make("db");
  targets.rot.push({ backupIds: new Set([id]), share: 0, stillIn: "db" });
  assert.equal(await result(await api.verifyBackup({ backup: { name: id } })), "BACKUP_DAMAGED");
  await scene.pass();
  const { durationOf } = targets;
  targets.durationOf = (work) => (work === "transfer" ? DAY_MS : 10);
  await halfDone(await begin("large"));
  targets.durationOf = durationOf;
  await make("db");
  await scene.pass();
  assert.deepEqual(await checks(), ["data", ""]);
});
