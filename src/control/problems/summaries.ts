/**
 * Makes one problem of the findings that share a cause, such as 500 VMs that find no node. Pure.
 *
 * Each part stays a problem that follows from the summary, so users can look it up and silence it. A summary has no grace
 * of its own: it is open while one of its parts is.
 */
import { nounOf } from "#kinds/kind.ts";
import { countText, someNames } from "#view/counts.ts";
import { type Finding, type Identity, NAMED, problemIdOf, sentences } from "./finding.ts";
import { OF_CLUSTER } from "./list-problems.ts";

/** A problem that stands for many subjects has this one. */
export function manySubjectsOf(project: string): Identity["subject"] {
  return { kind: project === OF_CLUSTER ? "node" : "project", name: "" };
}

function identityOf({ kind, project, sharedCause }: Finding): Identity {
  return { kind, project, subject: manySubjectsOf(project), attempt: sharedCause?.key };
}

/** Returns undefined if the finding shares its cause with no other. */
export function summaryIdOf(finding: Finding): string | undefined {
  return finding.sharedCause && problemIdOf(identityOf(finding));
}

export function countParts(parts: readonly Finding[]): number {
  return parts.reduce((sum, { partCount = 1 }) => sum + partCount, 0);
}

/** @param example one of the parts, whose details it shows */
export function summarize(example: Finding, parts: readonly Finding[]): Finding {
  const { response, advice, traceId, graceMs, sharedCause } = example;
  const partCount = countParts(parts);
  const named = parts.filter(({ subject }) => subject.name !== "");
  const nouns = [
    ...new Set(named.map(({ subject }) => (subject.kind === "vm" ? "VM" : nounOf(subject.kind)))),
  ].toSorted();
  const subjects = countText(partCount, nouns.join(), nouns.map((noun) => `${noun}s`).join(" and "));
  const names = named.map(({ subject }) => subject.name).toSorted();
  const shown = partCount > names.length ? `${names.slice(0, NAMED).join(", ")} and others` : someNames(names, NAMED);
  return {
    ...identityOf(example),
    partCount,
    severity: parts.some(({ severity }) => severity === "failure") ? "failure" : "warning",
    title: `${subjects} ${sharedCause?.predicates[partCount === 1 ? 0 : 1]}: ${shown}`,
    reason: partCount === 1 ? example.reason : sentences(`For example: ${example.title}`, example.reason),
    response,
    advice,
    path: example.path.replace(/(?<=.)\/.*/, ""),
    traceId,
    graceMs,
  };
}
