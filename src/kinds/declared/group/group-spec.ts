/** The settings that a group has besides those of its VMs, and the count that follows from them. Pure. */
import { create } from "@bufbuild/protobuf";
import { durationMs, type Timestamp } from "@bufbuild/protobuf/wkt";
import {
  type Group,
  type GroupAssigned,
  type GroupSpec,
  type GroupVersion,
  ScalingSchema,
} from "#gen/api/blixard/v1/group_pb.ts";
import { applyIdOf } from "#model/applied.ts";
import { invalid } from "#model/names.ts";
import { durationField, flagField, integerField, textField } from "#model/vm/vm-field-kinds.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import { refuseSingleValues, templateField } from "../../vm-settings.ts";

const DEFAULT_CANARY_MS = 300_000;
/** So a large group needs no more steps than one of four. */
const DEFAULT_SURGE_SHARE = 0.25;
const DAY_MS = 86_400_000;
const MAXIMUM_SCALINGS = 10;

export const groupFields = {
  template: templateField,
  count: integerField({
    title: "Count",
    summary: "Number of members (replicas). With autoscaling, this is only the number at the start",
    otherwise: "1, or the count that was set by hand",
    minimum: 0,
    maximum: MAXIMUM_COUNT,
    default: 0,
  }),
  stopped: flagField({
    title: "Stopped",
    summary: "Run no members, and keep the count for later",
    otherwise: "no",
    default: undefined,
  }),
  min: integerField({
    title: "Minimum",
    summary: "Smallest number of members for autoscaling, at least 1",
    otherwise: "",
    minimum: 1,
    maximum: MAXIMUM_COUNT,
    default: 0,
  }),
  max: integerField({
    title: "Maximum",
    summary: "Largest number of members. Together with a target for CPU or requests, it turns autoscaling on",
    otherwise: "",
    minimum: 1,
    maximum: MAXIMUM_COUNT,
    default: 0,
  }),
  cpuTarget: integerField({
    title: "CPU target",
    summary: "Share of their vCPUs that members should use on average, in per cent",
    otherwise: "",
    placeholder: "PERCENT",
    minimum: 1,
    maximum: 100,
    default: 0,
  }),
  requestTarget: integerField({
    title: "Request target",
    summary: "Requests per second that each member should get",
    otherwise: "",
    minimum: 1,
    maximum: 1_000_000,
    default: 0,
  }),
  surge: integerField({
    title: "Surge",
    summary: "Additional members during a release. With 0, a member stops before its successor starts",
    otherwise: "a quarter of the count, or 0 with a volume or without overlap",
    minimum: 0,
    maximum: MAXIMUM_COUNT,
    default: 0,
  }),
  overlap: flagField({
    title: "Overlap",
    summary:
      "Whether a member may still run when its replacement starts. With no, a member whose node is cut off is frozen, and fails over after 15 s",
    otherwise: "yes, or no with a volume or a surge of 0",
    default: undefined,
  }),
  canary: durationField({
    title: "Canary",
    summary: "Time for which the first new member is compared with the old ones. 0s skips the comparison",
    otherwise: "5m",
    minimum: 0,
    maximum: DAY_MS,
  }),
  deadline: durationField({
    title: "Deadline",
    summary: "Maximum time until a new member serves. After it, the release fails",
    otherwise: "10m, or a longer boot timeout",
    minimum: 1000,
    maximum: DAY_MS,
  }),
  before: textField({
    title: "Job before",
    summary: "Job that must succeed before a version gets its first member, such as a migration of the database",
    placeholder: "JOB",
    maximumLength: 63,
    pattern: /^[a-z0-9-]+$/,
    expectation: "the name of a job",
  }),
};

/** @throws BlixardError INVALID_ARGUMENT */
export function normalizeGroup(spec: GroupSpec): GroupSpec {
  const { min, max, cpuTarget, requestTarget } = spec;
  const hasTarget = cpuTarget > 0 || requestTarget > 0;
  refuseSingleValues(spec.vm);
  if (max === 0 && (hasTarget || min > 0)) {
    const hint = "Give `max`. For a fixed count, remove `min` and the targets, too.";
    throw invalid("spec.max", "a group that scales itself needs a largest count", hint);
  }
  if (max > 0 && !hasTarget)
    throw invalid("spec.max", "the group has no target by which it could scale", "Give a target for CPU or requests.");
  if (min > max)
    throw invalid("spec.min", `${min} is more than the largest count, ${max}`, "Lower it, or raise `max`.");
  if (hasVolume(spec) && (spec.surge ?? 0) > 0) {
    const hint = "Leave it out. The member stops before its successor starts.";
    throw invalid("spec.surge", "only one member at a time can have the volume", hint);
  }
  if (hasVolume(spec) && spec.overlap === true)
    throw invalid("spec.overlap", "only one member at a time can have the volume", "Leave it out.");
  if (spec.overlap === false && (spec.surge ?? 0) > 0)
    throw invalid("spec.surge", "a surge would let members overlap", "Leave it out, or allow `overlap`.");
  // Otherwise, a group that was stopped and started would differ from its file.
  return { ...spec, stopped: spec.stopped || undefined, min: max > 0 && min === 0 ? 1 : min };
}

export function hasVolume({ vm }: Pick<GroupVersion, "vm">): boolean {
  return (vm?.volumes.length ?? 0) > 0;
}

export function scalesItself({ max }: GroupSpec): boolean {
  return max > 0;
}

/** @param count it does not decide whether there is a surge */
export function surgeOf({ surge, overlap }: GroupSpec, version: GroupVersion, count = 1): number {
  if (hasVolume(version) || overlap === false) return 0;
  return surge ?? Math.max(1, Math.ceil(count * DEFAULT_SURGE_SHARE));
}

/** A member keeps what this says at its creation, because its guest starts with a lease or without. */
export function mayOverlap(spec: GroupSpec, version: GroupVersion): boolean {
  return !hasVolume(version) && (spec.overlap ?? surgeOf(spec, version) > 0);
}

export function canaryMsOf({ canary }: GroupSpec): number {
  return canary === undefined ? DEFAULT_CANARY_MS : durationMs(canary);
}

/** A count that an apply has set follows the file, also back to its default. One from a user or from the load survives. */
export function hasDeclaredCount({ metadata, assigned }: Group): boolean {
  const isUnchanged = (assigned?.scalings.length ?? 0) === 0;
  return assigned?.isCountDeclared ?? (isUnchanged && applyIdOf(metadata?.created?.operationId) !== undefined);
}

/** @param current undefined for a new group */
export function planCount(spec: GroupSpec, current: number | undefined): number {
  if (!scalesItself(spec)) return spec.count ?? current ?? 1;
  return Math.min(spec.max, Math.max(spec.min, current ?? spec.count ?? 0));
}

/** @param message says why */
export function withCount(
  assigned: GroupAssigned,
  count: number,
  time: Timestamp | undefined,
  message: string,
): GroupAssigned {
  if (count === assigned.count) return assigned;
  const scaling = create(ScalingSchema, { time, fromCount: assigned.count, toCount: count, message });
  return {
    ...assigned,
    count,
    isCountDeclared: false,
    scalings: [scaling, ...assigned.scalings].slice(0, MAXIMUM_SCALINGS),
  };
}
