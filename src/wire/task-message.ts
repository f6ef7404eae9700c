/** Converts a failing task to its message. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type FailingTask, FailingTaskSchema } from "#gen/api/blixard/v1/node_pb.ts";
import type { TaskFailure } from "#base/tasks.ts";

export function taskToMessage({
  name,
  vmId = "",
  subject = "",
  failures,
  code,
  message,
  timeMs,
  retryTimeMs,
}: TaskFailure): FailingTask {
  return create(FailingTaskSchema, {
    name,
    vmId,
    subject,
    failures,
    errorCode: code,
    error: message,
    errorTime: timestampFromMs(Math.round(timeMs)),
    retryTime: retryTimeMs === undefined ? undefined : timestampFromMs(Math.round(retryTimeMs)),
  });
}
