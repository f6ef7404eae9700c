/** A group keeps a number of equal VMs running. This folder has what requests make of it, and the leader does the rest. */
import { type Group, GroupSchema, GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { jobKind, refuseSecondRun } from "../job/job.ts";
import { defineKind, type Kind, type Use } from "../../kind.ts";
import { sharedFixed } from "../../vm-settings.ts";
import { claimsOfGroup, deliveredPartOf, deliveryGroupsOf } from "./group-address.ts";
import { groupFields, normalizeGroup } from "./group-spec.ts";
import { statusOfGroup } from "./group-status.ts";
import { detailsOfGroup, releaseStateName, servingMembersOf, versionText, warningsOfGroup } from "./group-texts.ts";
import { planAssigned } from "./plan-assigned.ts";
import { assignedOf, goodOf, isInProgress, neededVersionsOf } from "./versions.ts";

const OWN_GUESTS = { hint: "Each member has a guest of its own. Use a job, or a further program of that VM." };

export const groupKind: Kind<Group> = defineKind({
  name: "group",
  plural: "groups",
  summary: "equal VMs that heal, scale and get new versions together",
  example: ["web", "--image", "demo", "--count", "2"],
  examples: {
    "Keep three VMs running": "blixard group create web --image demo --count 3 --network shop --wait",
    "Let the load decide the count": "blixard group create web --template web-ready --min 2 --max 10 --cpu-target 70",
  },
  schema: GroupSchema,
  service: GroupService,
  fields: groupFields,
  changeable: [
    "template",
    "count",
    "stopped",
    "min",
    "max",
    "cpuTarget",
    "requestTarget",
    "surge",
    "overlap",
    "canary",
    "deadline",
    "before",
  ],
  vm: {
    fixed: {
      ...sharedFixed,
      runsIn: OWN_GUESTS,
      borrowedVolumes: OWN_GUESTS,
      restartPolicy: { value: "always", hint: "Members return after any exit. Use a job." },
    },
    pinned: neededVersionsOf,
    largestCount: (group) => Math.max(assignedOf(group).count, group.spec.max),
  },
  scalingFields: ["count", "stopped"],
  normalize: normalizeGroup,
  uses: (spec, assigned) => [spec, ...(assigned?.versions.filter(isInProgress) ?? [])].flatMap(usesOfJob),
  validate: ({ metadata, spec }, view) => refuseSecondRun(view.object(jobKind, metadata.project, spec.before)),
  assign: (group, view, request) => planAssigned(groupKind, group, view, request),
  claims: claimsOfGroup,
  delivery: { groups: deliveryGroupsOf, partOf: deliveredPartOf, ignoresUsers: true },
  status: (group, view, nowMs) => statusOfGroup(groupKind, group, view, nowMs),
  columns: [
    { title: "Count", text: (group) => String(assignedOf(group).count) },
    { title: "Serving", text: (group) => String(servingMembersOf(group).length) },
    { title: "Version", text: versionText },
    { title: "Running image", text: (group) => goodOf(group)?.vm?.image ?? "" },
    { title: "Release", text: (group) => releaseStateName(assignedOf(group).versions[0]?.release?.state) },
  ],
  details: detailsOfGroup,
  warnings: warningsOfGroup,
  isFailing: (group) => assignedOf(group).count > 0 && servingMembersOf(group).length === 0,
});

function usesOfJob({ before }: { readonly before: string }): readonly Use[] {
  return before === "" ? [] : [{ kind: "job", name: before, field: "spec.before" }];
}
