/**
 * Compares the problems with what a notifier has reported, and decides which notices follow. Pure.
 *
 *   unreported ── it has lasted ──► reported ── it has stayed away ──► unreported
 *                   "opened"                         "ended"
 *
 * A problem that returns while it is still reported makes no notice. So waiting longer for the end is all that it takes
 * to keep a flapping problem quiet. All times come from the stored problems, so a new leader decides the same.
 */
import { create } from "@bufbuild/protobuf";
import { isInFuture } from "#base/clock.ts";
import { type Problem, ProblemSchema, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Notice, NoticeSchema, type NotificationsRecord } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { StoredNotifier } from "#kinds/declared/notifier.ts";
import { formatOf, notifierLimits } from "#model/notifier.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { grace } from "../problems/finding.ts";
import { isOpen, subjectText } from "../problems/list-problems.ts";
import { hideInUrls } from "../secret/shown-texts.ts";
import { hasRoom } from "./shares.ts";

const noticeTiming = {
  /** By then, the cluster has done what it can at once, so the message can say that. */
  openingMs: 10_000,
  /** Short occurrences within this time add up. */
  recentMs: 10 * 60_000,
  endMs: 10_000,
  /** A problem flaps if it returns within this time. */
  longestGapMs: 30 * 60_000,
  /** After one return, the end waits this long, because that may be chance. After more, it waits at least as long. */
  firstReturnMs: 2 * 60_000,
} as const;

/** The notices wait in one record of the store. */
const MAXIMUM_TEXT = 600;
const FULL_OUTBOX_MS = 2_000;

export interface NoticeRequest {
  readonly notifier: StoredNotifier;
  /** All that the notifier may see, with the ended ones and the consequences, the most urgent first. */
  readonly problems: readonly Problem[];
  readonly nowMs: number;
  readonly newId: () => string;
}

export interface NoticePlan {
  /** It is the same object if nothing follows. */
  readonly record: NotificationsRecord;
  /** Another notice may be due after this time. */
  readonly lookAgainMs: number;
}

export function planNotices(record: NotificationsRecord, request: NoticeRequest): NoticePlan {
  const { notifier, nowMs, newId } = request;
  const histories = Map.groupBy(request.problems, ({ id }) => id);
  const opened = new Map(record.opened.map((notice) => [notice.problem?.id ?? "", notice]));
  const waiting = [...record.waiting];
  let lookAgainMs = Infinity;

  function isDue(problem: Problem, dueInMs: number): boolean {
    const fits = hasRoom(waiting, notifierLimits.waitingNotices, problem);
    const waitMs = fits ? dueInMs : Math.max(dueInMs, FULL_OUTBOX_MS);
    if (waitMs > 0) lookAgainMs = Math.min(lookAgainMs, waitMs);
    return waitMs <= 0;
  }

  // Every upgrade leaves guests with an older kernel, and nobody has to get up for that.
  const isWanted = ({ kind, severity }: Problem): boolean =>
    kind !== "older_kernel" && (!notifier.spec.onlyFailures || severity === ProblemSeverity.FAILURE);
  const standsAlone = ({ causedBy }: Problem): boolean => histories.get(causedBy)?.some(isWanted) !== true;
  const open = request.problems.filter(isOpen);

  for (const [id, earlier] of opened) {
    const history = histories.get(id) ?? [];
    if (history.some(isOpen)) continue;
    // The record of a problem vanishes with its project.
    const endMs = history.length === 0 ? undefined : lastEndMs(history);
    const successors =
      endMs === undefined ? [] : request.problems.filter((other) => hasReplaced(other, earlier.problem));
    if (successors.some(isOpen)) continue;
    // People need no second end with the same words, but programs pair the messages by their IDs.
    const isTwin = (other: Problem) =>
      other.id !== id && other.title === earlier.problem?.title && opened.has(other.id);
    const endsWithTwin = formatOf(notifier.spec) !== "webhook" && successors.some(isTwin);
    // The first message about a downtime has said that it is over.
    if (earlier.problem?.kind !== "cluster_down" && !endsWithTwin) {
      const end = endedProblem(earlier, endMs ?? nowMs);
      const awayMs = endMs === undefined ? Infinity : ageMs(lastEndMs([...history, ...successors]), nowMs);
      if (!isDue(end, quietMs(history.filter(standsAlone)) - awayMs)) continue;
      waiting.push(create(NoticeSchema, { id: newId(), time: end.endTime, problem: end, openedId: earlier.id }));
    }
    opened.delete(id);
  }

  const reported = [...opened.values()];
  for (const problem of open.filter(isWanted).filter(standsAlone)) {
    if (problem.silence !== undefined || isAbout(problem, notifier)) continue;
    const earlier = opened.get(problem.id);
    const isWorse = problem.severity === ProblemSeverity.FAILURE && earlier?.problem?.severity !== problem.severity;
    if (earlier === undefined ? !hasRoom(reported, notifierLimits.openProblems, problem) : !isWorse) continue;
    const history = histories.get(problem.id)?.filter(standsAlone) ?? [];
    if (!isDue(problem, noticeTiming.openingMs - recentDurationMs(history, nowMs))) continue;
    const notice = { ...openingNotice(problem, newId(), nowMs), isFlapping: gapsMs(history).length > 0 };
    waiting.push({ ...notice, openedId: earlier?.id ?? "" });
    opened.set(problem.id, withoutDetails(notice));
    if (earlier === undefined) reported.push(notice);
  }
  const isSame = waiting.length === record.waiting.length && opened.size === record.opened.length;
  return { record: isSame ? record : { ...record, opened: [...opened.values()], waiting }, lookAgainMs };
}

function openingNotice(problem: Problem, id: string, nowMs: number): Notice {
  // A guest may print a URL whose password its node does not know, such as one from its image.
  const short = (text: string): string => hideInUrls(text).slice(0, MAXIMUM_TEXT).toWellFormed();
  const { title, reason, response, advice, evidence } = problem;
  return create(NoticeSchema, {
    id,
    time: timeToMessage(nowMs),
    problem: {
      ...problem,
      title: short(title),
      reason: short(reason),
      response: short(response),
      advice: short(advice),
      ...(evidence && {
        evidence: { ...evidence, failedRequest: short(evidence.failedRequest), logLine: short(evidence.logLine) },
      }),
    },
  });
}

function endedProblem(opening: Notice, endMs: number): Problem {
  return { ...create(ProblemSchema), ...withoutDetails(opening).problem, endTime: timeToMessage(endMs) };
}

function withoutDetails({ problem, ...notice }: Notice): Notice {
  const { evidence: _, ...rest } = problem ?? create(ProblemSchema);
  return { ...notice, problem: { ...rest, reason: "", response: "", advice: "" } };
}

/**
 * A silent daemon is not "resolved" when its machine dies, and a failed apply is not when the next one fails too. Such an
 * end is reported with that of the later failure.
 */
function hasReplaced(later: Problem, ended: Problem | undefined): boolean {
  const { severity, project, subject, startTime, title } = later;
  if (severity !== ProblemSeverity.FAILURE || !subject?.name || project !== ended?.project) return false;
  if (timeFromMessage(startTime) < timeFromMessage(ended.startTime)) return false;
  // Each apply is a subject of its own, and only the title names its file.
  return subject.kind === "apply" ? title === ended.title : subjectText(later) === subjectText(ended);
}

/** A notifier could report its own failure only when that is over. The others report it. */
function isAbout({ project, subject }: Problem, { metadata }: StoredNotifier): boolean {
  return project === metadata.project && subject?.kind === "notifier" && subject.name === metadata.name;
}

/** Nothing waits for a time that a wrong clock has written. */
function ageMs(timeMs: number, nowMs: number): number {
  return isInFuture(timeMs, nowMs) ? Infinity : nowMs - timeMs;
}

function lastEndMs(history: readonly Problem[]): number {
  return history.reduce((last, { endTime }) => Math.max(last, timeFromMessage(endTime)), -Infinity);
}

function recentDurationMs(history: readonly Problem[], nowMs: number): number {
  const sinceMs = (timeMs: number): number => Math.min(ageMs(timeMs, nowMs), noticeTiming.recentMs);
  return history.reduce(
    (sum, { startTime, endTime }) =>
      sum + sinceMs(timeFromMessage(startTime)) - (endTime === undefined ? 0 : sinceMs(timeFromMessage(endTime))),
    0,
  );
}

/** Returns the pauses between the latest occurrences, back to the first one that is too long for flapping. */
function gapsMs(history: readonly Problem[]): readonly number[] {
  const newestFirst = history.toSorted(
    (left, right) => timeFromMessage(right.startTime) - timeFromMessage(left.startTime),
  );
  const gaps = newestFirst
    .slice(1)
    .map((earlier, index) => timeFromMessage(newestFirst[index]?.startTime) - timeFromMessage(earlier.endTime));
  const end = gaps.findIndex((gapMs) => gapMs > noticeTiming.longestGapMs);
  return end === -1 ? gaps : gaps.slice(0, end);
}

/**
 * A problem has ended when it has stayed away twice as long as it did between its returns. A return is stored only after
 * its grace, so that time is added. No occurrence is shorter than the grace.
 */
function quietMs(history: readonly Problem[]): number {
  const gaps = gapsMs(history);
  if (gaps.length <= 1) return gaps.length === 0 ? noticeTiming.endMs : noticeTiming.firstReturnMs;
  const durationsMs = history.map(({ startTime, endTime }) => timeFromMessage(endTime) - timeFromMessage(startTime));
  return Math.max(noticeTiming.firstReturnMs, 2 * Math.max(...gaps) + Math.min(grace.inProgressMs, ...durationsMs));
}
