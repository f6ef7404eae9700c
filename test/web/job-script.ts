// The migration of the shop: its last run has lost its node.

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { JobRunState } from "#gen/api/blixard/v1/job_pb.ts";

const ago = (minutes: number) => timestampFromMs(Date.now() - minutes * 60_000);

const runs = [
  { number: 3, state: JobRunState.UNKNOWN, message: "node-2 was lost" },
  { number: 2, state: JobRunState.SUCCEEDED, exitCode: 0, release: { group: "web", version: 8 } },
  { number: 1, state: JobRunState.FAILED, exitCode: 1, message: "exit code 1" },
].map((run, index) => ({
  ...run,
  requested: { caller: "user ada", trace: { traceId: String(run.number).repeat(32) } },
  startTime: ago(10 * index + 2),
  endTime: ago(10 * index + 1),
}));

export const shopJob = {
  metadata: { id: "job-1", name: "migrate", project: "default" },
  spec: { vm: { image: "shop-8", command: ["migrate"] }, onDemand: true },
  assigned: { runs },
};
