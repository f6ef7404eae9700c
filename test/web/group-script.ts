// The group of the shop: one release has failed, and the next one has its canary.

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { ReleaseState, Verdict } from "#gen/api/blixard/v1/group_pb.ts";

const { PREPARING, CANARY, ROLLING, SUCCEEDED, FAILED } = ReleaseState;
export const FAILED_TRACE_ID = "6b2fbf5816224f5d75a0be00e27fa11d";
const startMs = Date.now();
const ago = (minutes: number) => timestampFromMs(startMs - minutes * 60_000);

function aVersion(number: number, minutes: number, states: readonly ReleaseState[], more: object = {}) {
  const phases = states.map((state, index) => ({ state, time: ago(minutes - index) }));
  return {
    number,
    vm: { image: `shop-${number}`, vcpus: 2, labels: { group: "web" } },
    created: { time: ago(minutes), caller: "user ada", trace: { traceId: String(number).repeat(32) } },
    cause: "update",
    baseVersion: Math.min(6, number - 1),
    changes: ["image"],
    release: { phases, state: states.at(-1), stateTime: phases.at(-1)?.time, ...more },
  };
}

const message = "version 7 failed 41 of 200 requests, version 6 one of 610";
const sources = ["edge", "metrics"].map((source) => ({
  source,
  newTotal: { requests: 200, failures: 41 },
  oldTotal: { requests: 610, failures: 1 },
}));

export const shopGroup = {
  metadata: { id: "id-web", name: "web", project: "default", generation: 9, updated: { time: ago(2) } },
  spec: { vm: { image: "shop-8", vcpus: 2 }, min: 2, max: 10, cpuTarget: 70 },
  assigned: {
    count: 3,
    goodVersion: 6,
    versions: [
      aVersion(8, 2, [PREPARING, CANARY], { message: "web-v8-k3x9 is starting" }),
      aVersion(7, 9, [PREPARING, CANARY, FAILED], {
        message,
        evidence: { verdict: Verdict.MORE_ERRORS, message, sources, failedTraceId: FAILED_TRACE_ID },
      }),
      aVersion(6, 600, [PREPARING, CANARY, ROLLING, SUCCEEDED]),
      aVersion(5, 3000, [PREPARING, CANARY, ROLLING, SUCCEEDED]),
    ],
    scalings: [
      { time: ago(12), fromCount: 2, toCount: 3, message: "members used 93% of their vCPUs, and the target is 70%" },
    ],
  },
  status: {
    services: ["web"],
    members: [
      { name: "web-v8-k3x9", version: 8, node: "node-2", problem: "its check fails: connection refused" },
      ...[1, 2, 3].map((node) => ({ name: `web-v6-a7c${node}`, version: 6, node: `node-${node}` })),
    ],
  },
};
