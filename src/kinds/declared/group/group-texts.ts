/** Describes a group in words, for `get`, `explain` and the console. Pure. */
import {
  type Group,
  type GroupMember,
  type GroupVersion,
  ReleaseState,
  Verdict,
} from "#gen/api/blixard/v1/group_pb.ts";
import { vmFieldEntries } from "#model/vm/vm-fields.ts";
import type { ObjectOf } from "../../kind.ts";
import { surgeOf } from "./group-spec.ts";
import { assignedOf, goodOf, isInProgress, targetOf } from "./versions.ts";

const MAXIMUM_MEMBERS_SHOWN = 20;

type Detail = readonly [title: string, text: string, vm?: string];

/** `canary` */
export function releaseStateName(state: ReleaseState | undefined): string {
  return (
    Object.entries(ReleaseState)
      .find(([, number]) => number === state)?.[0]
      .toLowerCase() ?? "unknown"
  );
}

/** Says what a release waits for or why it has ended, with the counts of the comparison. */
export function releaseReason({ release }: GroupVersion): string {
  const message = release?.message ?? "";
  // A promotion ends the comparison, so its counts say nothing about what follows.
  const counts = release?.promoted === undefined ? verdictText({ release }) : "";
  return message.includes(counts) ? message : [message, counts].filter(Boolean).join("; ");
}

/** Says how the comparison stands. Empty: there was none, or the release has failed before it could say anything. */
export function verdictText({ release }: Pick<GroupVersion, "release">): string {
  const { verdict, message = "" } = release?.evidence ?? {};
  if (verdict !== Verdict.TOO_LITTLE_TRAFFIC || message === "") return message;
  if (release?.state === ReleaseState.FAILED) return "";
  return release?.state === ReleaseState.SUCCEEDED ? `only the checks have judged it, with ${message}` : message;
}

/** `failed: version 7 failed 41 of 200 requests, version 6 one of 610` */
export function releaseText(version: GroupVersion): string {
  return [releaseStateName(version.release?.state), releaseReason(version)].filter(Boolean).join(": ");
}

export function servingMembersOf({ status }: Group): readonly GroupMember[] {
  return status?.members.filter(({ problem }) => problem === "") ?? [];
}

/** `2 of 3 members serve`. During a release, there can be more than the count. */
export function servingText(group: Group): string {
  const [serving, { count }] = [servingMembersOf(group).length, assignedOf(group)];
  if (serving < count) return `${serving} of ${count} members serve`;
  return serving === 1 ? "1 member serves" : `${serving} members serve`;
}

/** `6`, or `6 → 7` during a release. */
export function versionText(group: Group): string {
  const { versions, goodVersion } = assignedOf(group);
  return [goodVersion, isInProgress(versions[0]) && versions[0]?.number].filter(Boolean).join(" → ") || "none";
}

export function detailsOfGroup(group: Group): readonly Detail[] {
  const { versions, scalings } = assignedOf(group);
  const [[newest], [scaling]] = [versions, scalings];
  const { members = [], services = [] } = group.status ?? {};
  const shown = members.toSorted((a, b) => +(a.problem === "") - +(b.problem === "")).slice(0, MAXIMUM_MEMBERS_SHOWN);
  return [
    // The message of a release that has succeeded has the count of that time.
    ["Why", newest === undefined || newest === goodOf(group) ? "" : releaseReason(newest)],
    ["Scaled", scaling === undefined ? "" : `from ${scaling.fromCount} to ${scaling.toCount}: ${scaling.message}`],
    ["Address", assignedOf(group).address],
    ["Services", services.join(" ")],
    ...shown.map(({ name, node, problem }, index): Detail => {
      return [index === 0 ? "Members" : "", `${name}${node && ` on ${node}`}: ${problem || "it serves"}`, name];
    }),
    ["", members.length > shown.length ? `and ${members.length - shown.length} more` : ""],
  ];
}

export function explainGroup(group: Group): string {
  const [newest] = assignedOf(group).versions;
  const serving = `${servingText(group)}.`;
  if (newest !== undefined && isInProgress(newest))
    return `${serving} Version ${newest.number} is being released (${releaseText(newest)}).`;
  const { goodVersion } = assignedOf(group);
  const others = servingMembersOf(group).filter(({ version }) => version !== goodVersion);
  if (goodVersion === 0 || others[0] === undefined) return `${serving} Its version is ${versionText(group)}.`;
  const who = others.length === 1 ? `${others[0].name} still serves` : `${others.length} members still serve`;
  return `${serving} It is going back to version ${goodVersion}, and ${who} with version ${others[0].version}.`;
}

export function warningsOfGroup(group: ObjectOf<Group>): readonly string[] {
  const members = warnOfCrashLoop(group) ?? warnOfMembers(group);
  return [warnOfRelease(group), ...otherWarningsOfGroup(group), members].filter((text) => text !== undefined);
}

/** Returns the warnings that are neither about a failed release nor about members. */
export function otherWarningsOfGroup(group: ObjectOf<Group>): readonly string[] {
  const { problem } = assignedOf(group);
  const stuck = problem === "" ? undefined : `The group cannot get the members that it needs: ${problem}.`;
  return [warnOfSettings(group), stuck, warnOfCounts(group)].filter((text) => text !== undefined);
}

/** The failure counts until the user returns to the good settings. A restart or an undo has failed with those. */
export function failedVersionOf(group: Group): GroupVersion | undefined {
  const [newest] = assignedOf(group).versions;
  if (newest?.release?.state !== ReleaseState.FAILED) return undefined;
  const isOver = goodOf(group) !== undefined && (group.status?.unreleased ?? []).length === 0 && newest.restores === 0;
  return isOver ? undefined : newest;
}

function warnOfRelease(group: ObjectOf<Group>): string | undefined {
  const failed = failedVersionOf(group);
  if (failed === undefined) return undefined;
  const good = goodOf(group);
  const now = good === undefined ? "The group has no good version" : `The group keeps version ${good.number}`;
  return `The release of version ${failed.number} has failed: ${releaseReason(failed)}. ${now}. \`blixard group history ${group.metadata.name} ${failed.number}\` shows the evidence.`;
}

function warnOfSettings(group: ObjectOf<Group>): string | undefined {
  const [newest] = assignedOf(group).versions;
  const good = goodOf(group);
  const unreleased = group.status?.unreleased ?? [];
  if (newest === undefined || isInProgress(newest) || failedVersionOf(group) !== undefined) return undefined;
  if (good === undefined || unreleased.length === 0) return undefined;
  const titles = vmFieldEntries.flatMap(([field, { title }]) => (unreleased.includes(field) ? `"${title}"` : []));
  return `The group runs version ${good.number}, which differs from its settings in ${titles.join(", ")}. Correct them, because the next apply or update releases them again.`;
}

function warnOfCrashLoop({ metadata, status }: ObjectOf<Group>): string | undefined {
  const [member, ...others] = status?.members.filter(({ crashLoop }) => crashLoop !== "") ?? [];
  if (member === undefined) return undefined;
  const who = others.length === 0 ? "A member keeps" : `${others.length + 1} members keep`;
  return `${who} failing. ${member.name} has ${member.crashLoop}. \`blixard logs group/${metadata.name}\` shows why.`;
}

function warnOfMembers(group: ObjectOf<Group>): string | undefined {
  if (group.status?.isShort !== true) return undefined;
  const member = group.status.members.find(({ problem, isLeaving }) => problem !== "" && !isLeaving);
  return `${servingText(group)}.${member ? ` ${member.name} does not: ${member.problem}.` : ""}`;
}

function warnOfCounts(group: ObjectOf<Group>): string | undefined {
  if (group.spec.requestTarget === 0 || !assignedOf(group).lacksRequestCounts) return undefined;
  return "No requests of the group were counted, so it neither follows its request target nor shrinks. Send them through a route, let the application export its metrics or spans, or use only a CPU target.";
}

/** These sentences say what to do after a release has failed. */
export function releaseHints(group: Group, { number, release }: GroupVersion): readonly string[] {
  const name = group.metadata?.name;
  const target = targetOf(group);
  const lacksRoom = release?.reason === "no_room" || release?.reason === "quota_exceeded";
  const traceId = release?.evidence?.failedTraceId;
  return [
    ...(lacksRoom && target && group.spec && surgeOf(group.spec, target) > 0
      ? ["With a surge of 0, an old member makes room for each new one."]
      : []),
    ...(traceId ? [`\`blixard group trace ${name} --id ${traceId}\` shows one of these requests.`] : []),
    `\`blixard group trace ${name} ${number}\` shows the release.`,
  ];
}
