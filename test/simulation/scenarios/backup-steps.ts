/** Gives a scene a backup target, and has the steps that stories about backups share. */
import assert from "node:assert/strict";
import { type BackupJob, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { BackupTargetService } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import type { Scene } from "./scene.ts";

export const MINUTE_MS = 60_000;
export const DAY_MS = 24 * 60 * MINUTE_MS;
export const TRANSFER_MS = 10_000;

/** Lets the calendar advance without the cost of simulating that time. */
export function skipTime({ machines }: Scene, durationMs: number): void {
  for (const machine of machines) machine.stepClock(durationMs);
}

export async function addTarget(scene: Scene, { listingMs = 100, key = "" } = {}) {
  const { targets } = scene.cluster;
  const api = scene.client(BackupService);
  const policies = scene.client(BackupPolicyService);
  targets.durationOf = (work) => ({ transfer: TRANSFER_MS, request: 100, listing: listingMs })[work];
  const spec = { url: "s3://backups/all", key, noEncryption: key === "", accessKeyId: "id", secretAccessKey: "secret" };
  await scene.client(BackupTargetService).createBackupTarget({ name: "nas", spec });
  const [stored = assert.fail("the target was not prepared")] = targets.places.values();
  const listJobs = async () => (await api.listBackupJobs({})).jobs;
  const job = async ({ id }: BackupJob) =>
    (await listJobs()).find((each) => each.id === id) ?? assert.fail("the job is gone");

  async function halfDone(begun: BackupJob): Promise<void> {
    await scene.until("its transfer", async () => (await job(begun)).attempts > 0);
    await scene.pass(TRANSFER_MS / 2);
  }

  /** Resolves with the code of its failure, or "succeeded". */
  async function result(begun: BackupJob): Promise<string> {
    await scene.until(`the end of the ${begun.kind}`, async () => hasEnded(await job(begun)));
    return (await job(begun)).failure?.detail?.code ?? "succeeded";
  }

  return {
    api,
    /** The backups in the target, by their IDs. */
    stored,
    listJobs,
    job,
    halfDone,
    result,
    /** Resolves with the open problems whose kinds are about backups. */
    async problems() {
      const { problems } = await scene.client(ProblemService).listProblems({ withConsequences: true });
      return problems.filter(({ kind }) => kind.startsWith("backup_"));
    },
    untilQuiet: () => scene.until("the end of all jobs", async () => (await listJobs()).every(hasEnded)),
    addPolicy: (settings: object = {}, name = "often") =>
      policies.createBackupPolicy({ name, spec: { target: "nas", schedule: "* * * * *", ...settings } }),
    deletePolicy: () => policies.deleteBackupPolicy({ name: "often" }),
    begin: (vm: string) => api.createBackup({ vm }),
    restore: (backup: string, name: string) => api.restoreBackup({ backup: { name: backup }, name }),
    test: (name: string) => api.verifyBackup({ backup: { name }, boot: true }),
    async make(vm: string) {
      const begun = await api.createBackup({ vm });
      assert.equal(await result(begun), "succeeded");
      return stored.get(begun.backupId) ?? assert.fail("the target lacks the backup");
    },
    /** The guest of this test panics before it is ready. */
    async spoil(test: BackupJob): Promise<void> {
      scene.quirks.silentGuests = true;
      const { boots } = scene;
      await scene.until("its start", () => scene.boots > boots);
      await scene.pass(500);
      await scene.endGuest(test.restore?.name ?? "", "panic");
      assert.equal(await result(test), "VM_FAILED");
    },
  };
}
