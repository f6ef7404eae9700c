/** Says in a few words how a service is, and what was last released to it. Pure. */
import type { LastRelease, ServiceSummary, TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import { ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { compareNaturally } from "#base/natural-order.ts";
import { releasePath, vmPath } from "./paths.ts";

/** The worst comes first. */
const healths = ["down", "has a problem", "degraded", "has a warning", "healthy"] as const;
export type ServiceHealth = (typeof healths)[number];

/** The counts are known at once. A problem opens only when its cause has lasted. */
export function healthOfService({ servingCount, selectedCount, problem }: ServiceSummary): ServiceHealth {
  if (servingCount === 0) return "down";
  if (problem === undefined) return servingCount < selectedCount ? "degraded" : "healthy";
  return problem.severity === ProblemSeverity.FAILURE ? "has a problem" : "has a warning";
}

/** `has a problem: Requests to service web fail` */
export function healthText(summary: ServiceSummary): string {
  const health = healthOfService(summary);
  return summary.problem === undefined ? health : `${health}: ${summary.problem.title}`;
}

export function worstFirst(services: readonly ServiceSummary[]): readonly ServiceSummary[] {
  const rankOf = (service: ServiceSummary): number => healths.indexOf(healthOfService(service));
  return services.toSorted(
    (one, other) =>
      rankOf(one) - rankOf(other) ||
      compareNaturally(one.project, other.project) ||
      compareNaturally(one.name, other.name),
  );
}

/** `2 of 3 VMs serve` */
export function servingCountText({ servingCount, selectedCount }: ServiceSummary): string {
  if (selectedCount === 0) return "it selects no VM";
  return `${servingCount} of ${selectedCount} ${selectedCount === 1 ? "VM serves" : "VMs serve"}`;
}

export function lastReleaseLink({ kind, name, version }: LastRelease): readonly [title: string, path: string] {
  return kind === "vm" ? [`VM ${name}`, vmPath(name)] : [`Version ${version} of ${name}`, releasePath(name, version)];
}

/** Every release has these for each member, so they would hide the rest. */
export function isRoutine({ kind }: TimelineEntry): boolean {
  return ["member_joined", "member_serving", "member_left"].includes(kind);
}
