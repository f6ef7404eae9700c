import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupJobState } from "#gen/api/blixard/v1/backup_pb.ts";
import type { KindView } from "#kinds/kind.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { newJob } from "./backup-environment.ts";
import { jobLimits, planRunningJobs } from "./plan-jobs.ts";

const MINUTE_MS = 60_000;

function aJob(id: string, kind: string, more: { policy?: string; targetId?: string } = {}) {
  return newJob({
    id,
    kind,
    vmId: id,
    policy: "hourly",
    targetId: "nas",
    created: { time: timeToMessage(0) },
    ...more,
  });
}

test("a target that is never idle gets a pause for its prune, which never holds up backups for long", () => {
  const long = { ...aJob("long", "backup"), state: BackupJobState.RUNNING };
  const prune = aJob("prune", "prune");
  const next = aJob("next", "backup");
  function runningAfter(minutes: number, ...jobs: readonly (typeof prune)[]): string {
    const backups = { activeJobs: new Map(jobs.map((job) => [job.id, job])) };
    const view = { backups, vm: () => undefined, objectById: () => undefined } as unknown as KindView;
    return planRunningJobs(view, new Set(), minutes * MINUTE_MS)
      .map(({ id }) => id)
      .join(" ");
  }
  assert.equal(runningAfter(59, long, prune, next), "long next");
  assert.equal(runningAfter(61, long, prune, next), "long");
  assert.equal(runningAfter(61, prune, next), "prune");
  assert.equal(runningAfter(121, long, prune, next), "long prune next");
  assert.equal(runningAfter(-60, long, prune, next), "long prune next", "it was requested in the future");
  const others = [aJob("manual", "backup", { policy: "" }), aJob("elsewhere", "backup", { targetId: "other" })];
  assert.equal(runningAfter(61, prune, ...others), "prune manual elsewhere");
});

test("a project whose jobs never end leaves half of the slots to the others", () => {
  const onOneNode = () => ({ placement: { nodeId: "node-1" } });
  const onOwnNode = (vmId: string) => ({ placement: { nodeId: vmId } });
  for (const [kind, limit, vm] of [
    ["backup", jobLimits.backupsOnNode, onOneNode],
    ["backup", jobLimits.backups, onOwnNode],
    ["restore", jobLimits.restores, onOneNode],
    ["test", jobLimits.tests, onOneNode],
    ["verify", jobLimits.upkeep, onOneNode],
    ["scrub", jobLimits.scrubs, onOneNode],
    ["prune", jobLimits.upkeep, onOneNode],
    ["delete", jobLimits.upkeep, onOneNode],
  ] as const) {
    const jobOf = (project: string, id: string) => ({ ...aJob(id, kind, { targetId: id }), project });
    const jobs = [...Array.from({ length: 200 }, (_, index) => jobOf("shop", `shop-${index}`)), jobOf("blog", "blog")];
    const backups = { activeJobs: new Map(jobs.map((job) => [job.id, job])) };
    const view = { backups, vm, objectById: () => undefined } as unknown as KindView;
    const running = planRunningJobs(view, new Set(), 0);
    assert.deepEqual([running.length, running.at(-1)?.project], [limit / 2 + 1, "blog"], kind);
  }
});
