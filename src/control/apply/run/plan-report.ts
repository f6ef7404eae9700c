/** Reads from the cluster what an apply has done, for its record and for its rollback. Pure. */
import type { Apply } from "#gen/api/blixard/v1/apply_pb.ts";
import { JobRunState } from "#gen/api/blixard/v1/job_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { releaseReason } from "#kinds/declared/group/group-texts.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { runSentence } from "#kinds/declared/job/job-texts.ts";
import { activeRunOf, assignedOf, cancelRun } from "#kinds/declared/job/runs.ts";
import { nameOf, type ObjectName } from "#kinds/kind.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { type Step, stepFor } from "../steps.ts";
import { type EarlierItem, findStored } from "./earlier.ts";
import type { ApplyPorts } from "./journal.ts";
import { type Authorship, authorshipOf } from "./authorship.ts";

const MAXIMUM_NOTES = 20;
const MAXIMUM_RUNS = 100;

export function withNotes(apply: Apply, notes: Iterable<string>): Apply {
  const all = [...new Set([...apply.notes, ...notes])];
  const more = `${all.length - MAXIMUM_NOTES + 1} more notes are left out.`;
  return { ...apply, notes: all.length > MAXIMUM_NOTES ? [...all.slice(0, MAXIMUM_NOTES - 1), more] : all };
}

function jobsOf(view: StoreView, { apply }: StoredApply) {
  return apply.projects.flatMap((project) => view.objects(jobKind, { project }).toArray());
}

/** A run that has not started has done nothing. */
export function describeRuns(view: StoreView, record: StoredApply): string[] {
  const authorship = authorshipOf(record);
  const sentences = jobsOf(view, record).flatMap((job) =>
    assignedOf(job)
      .runs.filter((run) => authorship.includes(run.requested) && run.startTime !== undefined)
      .map((run) => runSentence(job, run))
      .toReversed(),
  );
  return sentences.slice(0, MAXIMUM_RUNS);
}

/** These sentences say on which evidence each release has passed. */
export function describeReleases(
  view: StoreView,
  earlier: readonly EarlierItem[],
  authorship: Authorship,
): readonly string[] {
  return earlier.flatMap(({ earlier: { object } }) => {
    const group = object.kind === groupKind.name ? view.object(groupKind, object.project, object.name) : undefined;
    const version = group?.assigned?.versions[0];
    const isCompared = version?.release?.evidence !== undefined && authorship.includes(version.created);
    return isCompared ? `group ${object.name}: ${releaseReason(version)}` : [];
  });
}

/** Going back to nothing would only turn a crash loop into an outage, so a first apply has no probation. */
export function hasProbation(view: StoreView, earlier: readonly EarlierItem[]): boolean {
  const serves = ({ kind }: ObjectName): boolean => kind === "vm" || kind === groupKind.name;
  const objects = earlier.filter((item) => serves(item.earlier.object));
  const replacesSome = objects.some(({ declaration }) => declaration);
  return replacesSome && objects.some((item) => findStored(view, item.earlier.object) !== undefined);
}

/** A migration that has begun may finish during a rollback, but no other begins. */
export function planCancellations(view: StoreView, record: StoredApply): readonly Step[] {
  const authorship = authorshipOf(record);
  return jobsOf(view, record).flatMap((job) => {
    const run = activeRunOf(job);
    if (run?.state !== JobRunState.PENDING || run.cancelled !== undefined || !authorship.includes(run.requested))
      return [];
    const { name } = job.metadata;
    return stepFor("stop", nameOf(jobKind, job), ({ objects }, request, signal) =>
      objects.act(
        jobKind,
        {
          ...request,
          name,
          action: "cancel",
          plan: (_view, before, change) => ({ ...before, assigned: cancelRun(before, change) }),
        },
        signal,
      ),
    );
  });
}

export function planRestores(lost: readonly EarlierItem[], { trash }: ApplyPorts): readonly Step[] {
  // A VM comes back with its volumes only if those are there.
  const inOrder = lost
    .map(({ earlier }) => earlier.object)
    .toSorted((a, b) => Number(a.kind === "vm") - Number(b.kind === "vm"));
  return inOrder.map((object) =>
    stepFor("restored", object, (_writers, request, signal) => trash.restore({ ...request, item: object.id }, signal)),
  );
}
