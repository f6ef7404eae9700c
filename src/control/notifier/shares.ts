/** Shares a notifier between the cluster and the projects, so that the problems of one never mute another. Pure. */
import { type Problem, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Notice } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { notifierLimits } from "#model/notifier.ts";
import { isOpen, OF_CLUSTER } from "../problems/list-problems.ts";

/** The reserves let a list grow to this multiple of its limit. Its record must still fit into the store. */
const GROWTH = { warnings: 1.25, failures: 1.5, clusterFailures: 2 } as const;

function isFailure(problem: Problem | undefined): boolean {
  return problem?.severity === ProblemSeverity.FAILURE;
}

/** A lost node or a dead daemon concerns everybody. */
export function isOfClusterFailure({ problem }: Pick<Notice, "problem">): boolean {
  return problem?.project === OF_CLUSTER && isFailure(problem);
}

/** @param limit up to this size, the list takes every problem */
export function hasRoom(notices: readonly Notice[], limit: number, problem: Problem): boolean {
  if (notices.length < limit) return true;
  const isUrgent = isOfClusterFailure({ problem });
  const growth = isUrgent ? GROWTH.clusterFailures : isFailure(problem) ? GROWTH.failures : GROWTH.warnings;
  if (notices.length >= growth * limit) return false;
  const isAlike = ({ problem: other }: Notice): boolean =>
    other?.project === problem.project && other.severity === problem.severity && isOpen(other) === isOpen(problem);
  return notices.filter(isAlike).length < (isUrgent ? limit : notifierLimits.reservedOfProject);
}

/**
 * Returns the notices in the order of delivery: the cluster's failures, the failures of projects, warnings, and what has
 * only ended. Within each class, the projects take turns. The notices of one problem keep their order.
 */
export function inOrderOfUrgency(notices: readonly Notice[]): readonly Notice[] {
  const byProblem = Map.groupBy(notices, ({ problem }) => problem?.id);
  const classOf = (notice: Notice): number => Math.min(...(byProblem.get(notice.problem?.id) ?? []).map(ownClassOf));
  const queues = Map.groupBy(notices, (notice) => `${classOf(notice)} ${notice.problem?.project}`);
  return [...queues.values()]
    .flatMap((queue) => queue.map((notice, turn) => ({ notice, turn, urgency: classOf(notice) })))
    .toSorted((left, right) => left.urgency - right.urgency || left.turn - right.turn)
    .map(({ notice }) => notice);
}

function ownClassOf(notice: Notice): number {
  if (isOfClusterFailure(notice)) return 0;
  if (notice.problem?.endTime !== undefined) return 3;
  return isFailure(notice.problem) ? 1 : 2;
}
