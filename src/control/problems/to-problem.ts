/** Turns a finding into the message that is stored and shown. Pure. */
import { create } from "@bufbuild/protobuf";
import { type Problem, ProblemSchema, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { withCommandsIn } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { inProject } from "#view/paths.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import { describeServices, serviceOf } from "../stacks/service-of.ts";
import { type Finding, problemIdOf, sentences } from "./finding.ts";

/** Texts quote guests and nodes, which are not trusted. */
export const MAXIMUM_TEXT_LENGTH = 1_000;

/** Adds the names that the user has written to a finding about an object of a Compose file. */
export function withServiceNames(view: StoreView, finding: Finding): Finding {
  const { subject, project, title } = finding;
  const names = serviceOf(view, { ...subject, project });
  return names === undefined ? finding : { ...finding, names, title: `${title} (${describeServices(names)})` };
}

export function toProblem(finding: Omit<Finding, "graceMs">): Problem {
  const { kind, project, subject, traceId = "" } = finding;
  const text = (given: string | undefined): string => oneLine(withCommandsIn(project, sentences(given)));
  return create(ProblemSchema, {
    id: problemIdOf(finding),
    kind,
    severity: finding.severity === "failure" ? ProblemSeverity.FAILURE : ProblemSeverity.WARNING,
    project,
    subject,
    title: oneLine(finding.title),
    reason: text(finding.reason),
    response: text(finding.response),
    advice: text(finding.advice),
    startTime: optionalTimeToMessage(finding.sinceMs),
    traceId,
    stack: finding.names?.stack ?? "",
    services: [...(finding.names?.services ?? [])],
    path: inProject(finding.path, project),
  });
}

export function oneLine(text: string, maximumLength = MAXIMUM_TEXT_LENGTH): string {
  const line = text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, " ").trim();
  return (line.length > maximumLength ? `${line.slice(0, maximumLength - 1)}…` : line).toWellFormed();
}
