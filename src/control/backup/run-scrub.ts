/** Runs one scrub, and records in the list of backups which ones are damaged, and which ones are whole again. */
import { create } from "@bufbuild/protobuf";
import { BackupCheckSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { isDamaged } from "#kinds/declared/backup/backup-records.ts";
import { countText } from "#view/counts.ts";
import { type JobRun, succeed, targetOf, withProgress } from "./job-run.ts";
import { planNextScrub, SCRUB_DAYS } from "./plan-scrubs.ts";

const MAXIMUM_TEXT_LENGTH = 512;

export async function scrubTarget(run: JobRun): Promise<void> {
  const { archive, cache, clock, repository, term } = run;
  const { targetId, created, scrub } = run.job;
  const listed = cache.snapshot().backups.inTargets.get(targetId)?.values() ?? [];
  const suspectIds = new Set([...listed].filter(isDamaged).map(({ id }) => id));
  const share = scrub?.isRecheck === false ? { index: scrub.day % SCRUB_DAYS, count: SCRUB_DAYS } : undefined;
  const what = share === undefined ? "the damaged data" : `share ${share.index + 1} of ${share.count}`;
  const { readBytes, damaged, intactIds } = await withProgress(run, `reads ${what}`, (access, call) =>
    archive.scrub(access, { share, suspectIds: [...suspectIds] }, call),
  );
  // With a later time, the job's own results would be the reason for another one.
  const checkOf = (failure: string) => create(BackupCheckSchema, { time: created?.time, failure });
  const checks = new Map([
    ...intactIds.map((id) => [id, checkOf("")] as const),
    ...damaged.flatMap(({ id, reason }) =>
      suspectIds.has(id) ? [] : [[id, checkOf(reason.slice(0, MAXIMUM_TEXT_LENGTH))] as const],
    ),
  ]);
  const revision = await repository.recordDataChecks(term, targetId, checks);
  await cache.waitForRevision(revision, term.signal);
  const findings = [
    damaged.length === 0 ? "found no damage" : `found damage in ${countText(damaged.length, "backup")}`,
    ...(intactIds.length === 0 ? [] : [`${countText(intactIds.length, "backup is", "backups are")} intact again`]),
  ];
  const next = planNextScrub(cache.snapshot(), targetOf(run), run.job, clock.now());
  await succeed(run, `read ${what} (${approximateSize(readBytes)}), and ${findings.join("; ")}`, {
    next: next && [next],
  });
}
