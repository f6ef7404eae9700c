/**
 * Reads the failed request and the line of the log before an apply stores its failure. The node that has them may be lost
 * in the next moment, and the list of problems looks for them only some seconds later.
 */
import type { ApplyFailure } from "#gen/api/blixard/v1/apply_pb.ts";
import type { ProblemEvidence } from "#gen/api/blixard/v1/problem_pb.ts";
import { withDeadline } from "#base/waiting.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { versionOf } from "#kinds/declared/group/versions.ts";
import type { EvidenceQuery } from "#model/log/log-query.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ApplyContext } from "./context.ts";

/** The rollback waits for the search. */
const SEARCH_LIMIT_MS = 3_000;

/** Returns the group and the release in which an apply has failed, if that is where it did. */
export function failedReleaseOf(view: StoreView, project: string, { logSource, logVersion }: ApplyFailure) {
  const [kind, name = ""] = logSource.split("/");
  const group = kind === groupKind.name ? view.object(groupKind, project, name) : undefined;
  const release = group && versionOf(group, logVersion)?.release;
  return release && { name, release };
}

export function evidenceQueryOf(view: StoreView, project: string, failure: ApplyFailure): EvidenceQuery | undefined {
  const { logSource, logVersion } = failure;
  const failedTraceId = failedReleaseOf(view, project, failure)?.release.evidence?.failedTraceId;
  return logSource === "" ? undefined : { logSource, logVersion, failedTraceId };
}

export async function readFailureEvidence(
  context: ApplyContext,
  failure: ApplyFailure,
): Promise<ProblemEvidence | undefined> {
  const { journal, ports, view, clock, signal } = context;
  const project = failure.project || journal.record().project;
  const query = evidenceQueryOf(view(), project, failure);
  if (query === undefined) return undefined;
  const search = withDeadline(clock, SEARCH_LIMIT_MS, signal, (limited) => ports.readEvidence(project, query, limited));
  // An error must not keep the apply from going back. The list of problems searches again, and reports what fails then.
  return search.catch(() => undefined);
}

/** Docker lets a program write to a mounted file, so the user of a Compose file does not expect this error. */
export function hintForService(evidence: ProblemEvidence | undefined): string {
  return /read-only file system/i.test(evidence?.logLine ?? "")
    ? "A mounted file is read-only here, also without :ro. To keep writes, mount its folder. For writes that need not last, set `x-blixard.mounts: { PATH: files }`."
    : "";
}
