/** Waits for what a request has begun in a group. The leader does the work, so the wait can end at any time. */
import type { CallOptions } from "@connectrpc/connect";
import { type Group, GroupService, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import {
  releaseHints,
  releaseReason,
  releaseStateName,
  releaseText,
  servingMembersOf,
  servingText,
} from "#kinds/declared/group/group-texts.ts";
import { assignedOf, isInProgress, targetOf, versionOf } from "#kinds/declared/group/versions.ts";
import { withCommandsIn } from "#model/project.ts";
import { logOfRelease } from "#view/group/release-texts.ts";
import type { CommandContext } from "../../context.ts";
import { showLastLines } from "../../log/last-lines.ts";
import { startLimit, type Unfinished, VM_TIMEOUT_MS, waitFor, type WaitOptions } from "../../wait.ts";

const INTERVAL_MS = 500;

/**
 * Resolves when the release in progress has succeeded, and the group has its count of serving members and no others.
 * @param answer the group as the request has left it
 * @param timeout a release has its own deadlines, so by default only the wait after it has a limit
 * @throws BlixardError RELEASE_FAILED; as `waitFor`
 */
export async function followRelease(
  context: CommandContext,
  answer: Group,
  { timeout }: Partial<WaitOptions>,
): Promise<Group> {
  const { id = "", name = "", project = "", generation = 0 } = answer.metadata ?? {};
  const number = (targetOf(answer) ?? assignedOf(answer).versions[0])?.number ?? 0;
  const limit = startLimit(timeout);
  const work = {
    name: `group ${name}`,
    hint: withProject(answer, `\`blixard group get ${name}\` shows its progress.`),
    intervalMs: INTERVAL_MS,
    async *read(call: CallOptions) {
      const group = await context.node.client(GroupService).getGroup({ name, project }, call);
      if (group.metadata?.id !== id) throw new BlixardError("OBJECT_NOT_FOUND", `group ${name} has been deleted`);
      // Another server may not have seen the request yet.
      yield group.metadata.generation < generation ? answer : group;
    },
  };
  const ended = await waitFor(context, limit, {
    ...work,
    goal: `at version ${number}`,
    judge: (group) => judgeRelease(versionOf(group, number)),
  });
  const version = versionOf(ended, number);
  if (version?.release?.state === ReleaseState.FAILED) {
    await showLastLines(context, { ...logOfRelease(name, version), project });
  }
  if (version?.release?.state !== ReleaseState.SUCCEEDED) throw releaseFailed(ended, number);
  return waitFor(context, timeout === undefined ? startLimit(VM_TIMEOUT_MS) : limit, {
    ...work,
    goal: "complete",
    judge: (group) => judgeMembers(group, number),
  });
}

function judgeRelease(version: GroupVersion | undefined): Unfinished | undefined {
  if (version === undefined || !isInProgress(version)) return undefined;
  return {
    state: releaseStateName(version.release?.state),
    detail: releaseReason(version),
    reason: releaseText(version),
  };
}

function judgeMembers(group: Group, number: number): Unfinished | undefined {
  // A later release is the concern of its own caller.
  if (targetOf(group)?.number !== number) return undefined;
  const { count, problem } = assignedOf(group);
  const members = group.status?.members ?? [];
  const serving = servingMembersOf(group).filter(({ version }) => version === number);
  // A member on a lost node may stay beside its replacement.
  const isChanging = members.some(({ version, isLeaving }) => isLeaving || version !== number);
  if (serving.length === count && !isChanging) return undefined;
  const other = members.find((member) => !serving.includes(member));
  const why = problem || (other && `${other.name}: ${other.problem || "it has another version"}`);
  const reason = `${servingText(group)}${why ? `; ${why}` : ""}`;
  return { state: "waiting", detail: reason, reason };
}

function releaseFailed(group: Group, number: number): BlixardError {
  const name = group.metadata?.name;
  const version = versionOf(group, number);
  const { state } = version?.release ?? {};
  const end = state === ReleaseState.FAILED ? "has failed" : "was cancelled";
  const reason = version === undefined ? "newer versions have replaced it" : releaseReason(version);
  const target = targetOf(group);
  const hints = [
    target === undefined && "The group has no good version to which it could return.",
    target !== undefined && target.number < number && `The group returns to version ${target.number}.`,
    ...(version === undefined ? [] : releaseHints(group, version)),
  ];
  return new BlixardError("RELEASE_FAILED", `release ${number} of group ${name} ${end}: ${reason}`, {
    hint: withProject(group, hints.filter(Boolean).join(" ")),
  });
}

/** An apply can have groups of several projects. */
function withProject({ metadata }: Group, text: string): string {
  return withCommandsIn(metadata?.project ?? "", text);
}
