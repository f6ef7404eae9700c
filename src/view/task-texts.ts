/** Texts about the background tasks of a node. */
import type { FailingTask } from "#gen/api/blixard/v1/node_pb.ts";
import { ageText, shortDuration, timestampMs } from "./time.ts";

export function taskErrorText({ errorCode, error }: FailingTask): string {
  return error === "" ? errorCode : `${errorCode}: ${error}`;
}

export function lastFailureText({ errorTime }: FailingTask, nowMs: number): string {
  return `${ageText(errorTime, nowMs)} ago`;
}

export function nextAttemptText({ retryTime }: FailingTask, nowMs: number): string {
  const retryTimeMs = timestampMs(retryTime);
  if (retryTimeMs === undefined) return "none";
  return retryTimeMs <= nowMs ? "now" : `in ${shortDuration(retryTimeMs - nowMs)}`;
}
