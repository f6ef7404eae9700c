/**
 * The telemetry of groups. A release can outlast several leaders, so its span is never open: the first leader reserves
 * and stores its context, and the last one records it from the stored times.
 */
import { type Group, type GroupVersion, type Release, ReleaseState, Verdict } from "#gen/api/blixard/v1/group_pb.ts";
import { groupReleaseEnded, groupReleaseStarted } from "#gen/telemetry/events.ts";
import { groupMemberDesired, groupMemberServing, groupReleaseFailed, groupReleases } from "#gen/telemetry/metrics.ts";
import { groupRelease, releaseCanary, releasePrepare, releaseRoll, releaseVerdict } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { groupAttributes } from "#model/telemetry/vm-attributes.ts";
import type { Metrics, Telemetry, Tracing } from "#telemetry/port.ts";
import { timeFromMessage, traceContextFromMessage, traceContextToMessage } from "#wire/common-codec.ts";
import { isServing, type Member } from "../judge/members.ts";

const RESULT = "blixard.release.result";

const phaseSpans: Partial<Record<ReleaseState, typeof releasePrepare | typeof releaseCanary | typeof releaseRoll>> = {
  [ReleaseState.PREPARING]: releasePrepare,
  [ReleaseState.CANARY]: releaseCanary,
  [ReleaseState.ROLLING]: releaseRoll,
};

const verdictWords: Partial<Record<Verdict, string>> = {
  [Verdict.TOO_LITTLE_TRAFFIC]: "too_little_traffic",
  [Verdict.NOT_WORSE]: "not_worse",
  [Verdict.MORE_ERRORS]: "more_errors",
  [Verdict.SLOWER]: "slower",
  [Verdict.UNPROVED]: "unproved",
};

/** Returns whether no leader has reported the start or the end of the release yet. */
export function hasNews(version: GroupVersion): boolean {
  const { release } = version;
  return release !== undefined && (release.trace === undefined || !(isInProgress(version) || release.isReported));
}

/** Store the result before `reportRelease`, so that no other leader reports the same. */
export function markReported(tracing: Tracing, version: GroupVersion): GroupVersion {
  const { release, created } = version;
  if (release === undefined || !hasNews(version)) return version;
  const trace = release.trace ?? traceContextToMessage(tracing.reserve(traceContextFromMessage(created?.trace)));
  return { ...version, release: { ...release, trace, isReported: !isInProgress(version) } };
}

/** @param before as it was before `markReported` */
export function reportRelease(
  telemetry: Telemetry,
  group: ObjectOf<Group>,
  version: GroupVersion,
  before?: Release,
): void {
  const { tracing, logger, metrics } = telemetry;
  const { release, number, created } = version;
  const reserved = traceContextFromMessage(release?.trace);
  if (release === undefined || reserved === undefined) return;
  const subject = `the release of version ${number} of group ${group.metadata.name}`;
  const named = { ...groupAttributes(group.metadata), "blixard.group.version": number };
  if (before?.trace === undefined)
    tracing.run(reserved, () => logger.event(groupReleaseStarted, `${subject} has started`, named));
  if (!release.isReported || before?.isReported === true) return;

  const { state, reason, message } = release;
  const result =
    state === ReleaseState.SUCCEEDED ? "succeeded" : state === ReleaseState.FAILED ? "failed" : "cancelled";
  const attributes = { ...named, [RESULT]: result, "blixard.release.reason": reason } as const;
  const startTimeMs = timeFromMessage(created?.time);
  const parent = traceContextFromMessage(created?.trace) ?? null;
  const span = tracing.startSpan(groupRelease, { attributes, parent, reserved, startTimeMs });
  if (result === "failed") span.setError(new BlixardError("RELEASE_FAILED", message));
  recordSteps(tracing, release, span.context, named);
  span.end(Math.max(startTimeMs, timeFromMessage(release.stateTime)));
  tracing.run(reserved, () => {
    metrics.bind(groupReleases, { [RESULT]: result }).add(1);
    logger.event(
      groupReleaseEnded,
      `${subject} ${result === "cancelled" ? "was" : "has"} ${result}: ${message}`,
      attributes,
    );
  });
}

function recordSteps(
  tracing: Tracing,
  { phases, evidence, stateTime }: Release,
  parent: TraceContext,
  attributes: ReturnType<typeof groupAttributes> & { readonly "blixard.group.version": number },
): void {
  for (const [index, { state, time }] of phases.entries()) {
    const descriptor = phaseSpans[state];
    const startTimeMs = timeFromMessage(time);
    const endTimeMs = Math.max(startTimeMs, timeFromMessage(phases[index + 1]?.time));
    if (descriptor !== undefined) tracing.recordSpan(descriptor, { attributes, parent, startTimeMs, endTimeMs });
  }
  if (evidence === undefined) return;
  const { verdict, message, failedTraceId: traceId, failedSpanId: spanId } = evidence;
  tracing.recordSpan(releaseVerdict, {
    attributes: {
      ...attributes,
      "blixard.release.verdict": verdictWords[verdict] ?? "unknown",
      "blixard.release.evidence": message,
    },
    links: spanId === "" ? [] : [{ context: { traceId, spanId, sampled: true }, relation: "evidence" }],
    parent,
    startTimeMs: timeFromMessage(stateTime),
    endTimeMs: timeFromMessage(stateTime),
  });
}

export function observeGroups(
  metrics: Metrics,
  groups: () => Iterable<{ readonly group: ObjectOf<Group>; readonly members: readonly Member[] }>,
): Disposable {
  for (const result of groupReleases.attributes[RESULT].values) metrics.bind(groupReleases, { [RESULT]: result });
  return metrics.observeGroup({
    name: "groups",
    metrics: [groupMemberDesired, groupMemberServing, groupReleaseFailed],
    intervalMs: 5000,
    timeoutMs: 5000,
    async collect(observer) {
      for (const { group, members } of groups()) {
        const { count, versions } = assignedOf(group);
        const attributes = groupAttributes(group.metadata);
        observer.observe(groupMemberDesired, count, attributes);
        observer.observe(groupMemberServing, members.filter(isServing).length, attributes);
        observer.observe(groupReleaseFailed, versions[0]?.release?.state === ReleaseState.FAILED ? 1 : 0, attributes);
      }
    },
  });
}
