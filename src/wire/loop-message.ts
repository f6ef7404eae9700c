/** The last pass of a control loop as the API's message. */
import { create } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type ControlLoop, ControlLoopSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { LoopPass } from "#model/cluster/loop-pass.ts";
import { timeToMessage } from "./common-codec.ts";

export function loopToMessage({ name, startTimeMs, durationMs, changes, lastError }: LoopPass): ControlLoop {
  return create(ControlLoopSchema, {
    name,
    startTime: timeToMessage(startTimeMs),
    duration: durationFromMs(Math.round(durationMs)),
    changes: { ...changes },
    ...(lastError === undefined
      ? {}
      : { lastError: { time: timeToMessage(lastError.timeMs), code: lastError.code, message: lastError.message } }),
  });
}
