import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { GetClusterStatusResponseSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { NodeSchema, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { type VmSchema, VmState, VmTroubleKind, VmTroubleSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { fakeVm } from "#test/support/fake-vm.ts";
import { listProblems, type Observed, withWarnings } from "./problems.ts";

type Status = NonNullable<MessageInitShape<typeof VmSchema>["status"]>;

const member = { healthy: true, learner: false };
const cluster = create(GetClusterStatusResponseSchema, {
  name: "blixard",
  leaderNodeId: "node-1",
  storeKind: "embedded",
  members: [member, member, member],
  toleratedLosses: 1,
  nodeCount: 3,
});
const ready = create(NodeSchema, { id: "node-1", state: NodeState.READY, schedulable: true });

function titles(observed: Partial<Observed>): readonly string[] {
  return listProblems({ troubles: [], nodes: [ready], cluster, ...observed }).map(({ title }) => title);
}

function trouble(kind: VmTroubleKind, names: readonly string[], status: Status, count = names.length) {
  return create(VmTroubleSchema, { kind, count, vms: names.map((name) => fakeVm({ name, status })) });
}

test("a silent daemon is another problem than a silent machine", () => {
  const silent = create(NodeSchema, { id: "node-2", state: NodeState.DOWN, isDaemonSilent: true });
  const [problem] = listProblems({ troubles: [], nodes: [ready, silent], cluster });
  assert.equal(problem?.title, "The daemon of node-2 is down");
  assert.match(problem.reason, /its machine answers/);
});

test("failures come before what only waits, each with its reason and a page", () => {
  const troubles = [
    trouble(VmTroubleKind.WAITS_FOR_NODE, ["web"], { state: VmState.PENDING, message: "node-1 is full" }),
    trouble(VmTroubleKind.FAILED, ["db"], { state: VmState.FAILED, message: "the guest panicked" }),
    trouble(VmTroubleKind.WARNING, ["a", "b"], { state: VmState.RUNNING, warnings: ["no balloon"] }),
  ];
  const down = create(NodeSchema, { id: "node-2", state: NodeState.DOWN, vmCount: 2 });
  assert.deepEqual(
    listProblems({ troubles, nodes: [ready, down], cluster }).map(({ title, reason, path }) => [title, reason, path]),
    [
      ["node-2 is down", "it does not respond; 2 VMs are on it", "/nodes/node-2"],
      ["db has failed", "the guest panicked", "/vms/db"],
      ["web waits for a node", "node-1 is full", "/vms/web"],
      ["2 VMs have warnings", "a, b. a: no balloon", "/vms?state=problems"],
    ],
  );
});

test("a thousand VMs with the same trouble are one problem", () => {
  const lost = trouble(VmTroubleKind.LOST, ["a", "b", "c"], { state: VmState.LOST, message: "node-2 is lost" }, 1_000);
  assert.partialDeepStrictEqual(listProblems({ troubles: [lost], nodes: [ready], cluster }), [
    { title: "1,000 VMs are lost", reason: "a, b, c and 997 more. a: node-2 is lost", path: "/vms?state=lost" },
  ]);
});

test("a lost quorum, a missing server and a missing leader are problems, a single node is not", () => {
  assert.deepEqual(titles({ cluster: { ...cluster, toleratedLosses: -1, leaderNodeId: "" } }), [
    "The cluster has lost its quorum",
  ]);
  assert.deepEqual(titles({ cluster: { ...cluster, toleratedLosses: 0 } }), ["A server of the cluster is missing"]);
  assert.deepEqual(titles({ cluster: { ...cluster, leaderNodeId: "" } }), ["The cluster has no leader"]);
  assert.deepEqual(titles({ cluster: { ...cluster, toleratedLosses: 0, members: cluster.members.slice(0, 1) } }), []);
});

test("a cluster that gets another server has not lost one", () => {
  const joining = { ...member, healthy: false, nodeId: "node-3" };
  for (const toleratedLosses of [0, -1]) {
    const { members } = create(GetClusterStatusResponseSchema, { members: [member, member, joining] });
    assert.deepEqual(titles({ cluster: { ...cluster, toleratedLosses, members } }), ["node-3 becomes a server"]);
  }
});

test("a node that was removed is no problem, a node with a wrong clock is", () => {
  const removed = create(NodeSchema, { id: "node-2", state: NodeState.DOWN, removed: true });
  const late = create(NodeSchema, { id: "node-3", state: NodeState.READY, clockOffset: { seconds: -90n } });
  assert.deepEqual(titles({ nodes: [ready, removed, late] }), ["The clock of node-3 is wrong"]);
});

test("one of five servers that is missing, and the keys of a removed one, are problems", () => {
  const missing = { healthy: false, reportTime: { seconds: 1n } };
  const { members } = create(GetClusterStatusResponseSchema, { members: [member, member, member, member, missing] });
  assert.deepEqual(titles({ cluster: { ...cluster, members, removedServers: ["node-9"] } }), [
    "A server of the cluster is missing",
    "A removed node has the cluster's keys",
  ]);
});

function warned<T extends KindMessage>(
  kind: Kind<T>,
  name: string,
  parts: MessageInitShape<Kind<T>["schema"]>,
  project = "shop",
) {
  return withWarnings(kind, create(kind.schema, { spec: {}, ...parts, metadata: { name, project } }) as ObjectOf);
}

test("the warnings of objects are problems, and equal ones in one project are one", () => {
  const noCopy = { status: { state: "attached", message: "node-2 does not answer" } };
  const serving = (problem: string) => ({
    status: { selectedCount: 2, servingCount: 1, members: [{ vmName: "a", problem }] },
  });
  const objects = [
    ...["data", "logs"].map((name) => warned(volumeKind, name, noCopy)),
    warned(volumeKind, "data", noCopy, "blog"),
    warned(volumeKind, "fine", { status: {} }),
    warned(serviceKind, "web", serving("it is lost")),
    warned(serviceKind, "new", serving("its check has not run yet")),
    warned(projectKind, "shop", { spec: { maxVms: 10, maxVcpus: 11, maxDiskBytes: 0n }, status: { vms: 9, vcpus: 9 } }),
    warned(backupTargetKind, "far", { status: { problem: "access is denied" } }),
  ];
  assert.deepEqual(
    listProblems({ objects }).map(({ project, path, title, reason }) => `${project} ${path} ${title}: ${reason}`),
    [
      "shop /backup-targets/far The backup target far is failing: It cannot be read: access is denied.",
      "shop /volumes 2 volumes have warnings: data, logs: It is attached, but node-2 does not answer.",
      "blog /volumes/data The volume data has a warning: It is attached, but node-2 does not answer.",
      "shop /services/web The service web has a warning: Connections go to 1 of 2 VMs. a gets none: it is lost.",
      "shop /projects/shop The project shop has a warning: Its quota for VMs is nearly full: it has 9 of 10.",
    ],
  );
});

test("a command in a warning names the project, because another one may have an object with that name", () => {
  const lost = { status: { state: "lost", message: "run `blixard volume detach data`" } };
  assert.deepEqual(
    ["shop", "default"].flatMap((project) => warned(volumeKind, "data", lost, project).warnings),
    ["It is lost: run `blixard --project shop volume detach data`.", "It is lost: run `blixard volume detach data`."],
  );
});
