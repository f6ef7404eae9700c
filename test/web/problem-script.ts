// The problems of the shop, and the summaries of its services.

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type ListProblemsRequest, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { FAILED_TRACE_ID } from "./group-script.ts";
import type { Script } from "./scripted-console.ts";

const { FAILURE, WARNING } = ProblemSeverity;
const startMs = Date.now();
const ago = (minutes: number) => timestampFromMs(startMs - minutes * 60_000);

export const failedRelease = {
  id: "a41f07c2",
  severity: FAILURE,
  project: "default",
  subject: { kind: "group", name: "web" },
  title: "The release of version 7 of web has failed",
  reason: "Version 7 failed 41 of 200 requests, version 6 one of 610.",
  response: "The group went back to version 6.",
  advice: "Correct its settings. `blixard group history web 7` shows the evidence.",
  startTime: ago(7),
  path: "/groups/web/7?project=default",
  evidence: {
    failedRequest: "GET /cart answered 500 after 12ms",
    failedTraceId: FAILED_TRACE_ID,
    logLine: "The price is missing.",
  },
};
const silence = {
  project: "default",
  reason: "The new machine comes on Monday",
  caller: "user ada",
  endTime: ago(-600),
};
const waitingVm = {
  id: "77c0de11",
  severity: WARNING,
  project: "default",
  subject: { kind: "vm", name: "giant" },
  title: "giant waits for a node",
  reason: "No node has 64 GiB of memory free.",
  advice: "Ask for less, or add a node.",
  startTime: ago(300),
  path: "/vms/giant?project=default",
  silence: { ...silence, target: "77c0de11" },
};
export const lostNode = {
  id: "0b9e55d3",
  severity: FAILURE,
  subject: { kind: "node", name: "node-1" },
  title: "node-1 is down",
  reason: "It does not respond.",
  response: "The cluster has started 3 of its VMs on other nodes.",
  startTime: ago(500),
  endTime: ago(480),
  traceId: "3".repeat(32),
  path: "/nodes/node-1",
};

const release = (name: string, version: number, state: string) => ({
  kind: "group",
  name,
  version,
  state,
  time: ago(7),
});
const services = [
  {
    name: "web",
    urls: ["https://shop.example.com/", "0.0.0.0:8080"],
    routes: ["shop"],
    groups: ["web"],
    servingCount: 2,
    problem: failedRelease,
    lastRelease: release("web", 7, "failed"),
  },
  { name: "db", servingCount: 2, lastRelease: { kind: "vm", name: "db", state: "succeeded", time: ago(300) } },
  {
    name: "checkout",
    urls: ["https://checkout.a-rather-long-name-of-a-company.example.com/api/v2/payments"],
    lastRelease: release("checkout", 12, "canary"),
  },
].map((service) => ({ project: "default", selectedCount: 2, ...service }));

export function listingOf(problems: readonly { id: string; subject: { kind: string; name: string } }[]) {
  return ({ id, subject, withEnded }: ListProblemsRequest) => ({
    problems: problems.filter(
      (problem) =>
        (withEnded || !("endTime" in problem)) &&
        ["", problem.id].includes(id) &&
        ["", `${problem.subject.kind}/${problem.subject.name}`].includes(subject),
    ),
    silences: [waitingVm.silence, { ...silence, target: "group/batch" }],
  });
}

export const problemScript: Script = {
  ListProblems: listingOf([failedRelease, waitingVm, lostNode]),
  SummarizeServices: () => ({ services }),
};

export const serviceEntries = [
  { time: ago(300), actor: "user ada", message: "created it" },
  {
    time: ago(12),
    kind: "failover",
    actor: "scheduler",
    message: "moved web-2 from node-3 to node-2",
    reasons: ["node-3 was lost"],
  },
  { time: ago(11), kind: "member_serving", actor: "leader", message: "web-2 began to serve on node-2" },
  {
    time: ago(9),
    kind: "preparing",
    actor: "user ada",
    message: "version 7 of web was requested",
    path: "/groups/web/7",
  },
  {
    time: ago(3),
    kind: "problem",
    actor: "leader",
    message: failedRelease.title,
    path: `/problems?id=${failedRelease.id}`,
  },
];
