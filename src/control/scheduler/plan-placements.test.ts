import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { createNeighbourIndex } from "#store/cache/neighbour-index.ts";
import type { PendingVm, PlacementRules, SchedulableNode } from "./nodes-and-vms.ts";
import { planPlacements } from "./plan-placements.ts";
import { MAXIMUM_REFUSALS } from "./refusals.ts";

const MEBIBYTE = 1024 ** 2;
const noneStopped = { vcpus: 0, memoryBytes: 0, diskBytes: 0, vmCount: 0, vmNames: () => [] };

const noRules: PlacementRules = { placement: "spread", constraints: [], affinity: [], antiAffinity: [], labels: {} };

const node = (id: string, overrides: Partial<SchedulableNode> = {}): SchedulableNode => ({
  id,
  capacity: { vcpus: 8, memoryBytes: 1024 * MEBIBYTE, diskBytes: 10_000 * MEBIBYTE },
  allocated: { vcpus: 0, memoryBytes: 0, diskBytes: 0 },
  stopped: noneStopped,
  vmCount: 0,
  alive: true,
  cordoned: false,
  labels: {},
  hostAddresses: [],
  ...overrides,
});
const vm = (vmId: string, overrides: Partial<PendingVm> = {}): PendingVm => ({
  vmId,
  project: "default",
  vmName: `vm-${vmId}`,
  ports: [],
  vcpus: 1,
  memoryBytes: 256 * MEBIBYTE,
  diskBytes: 0,
  createTimeMs: 0,
  rules: noRules,
  addresses: [],
  leavingNodeIds: [],
  ...overrides,
});
const emptyCluster = { placed: createNeighbourIndex(), leaving: [] };
const plan = (nodes: readonly SchedulableNode[], pending: readonly PendingVm[], maximumVmsPerNode = 100) =>
  planPlacements({ ...emptyCluster, nodes, maximumVmsPerNode }, pending).toArray();

describe("placements", () => {
  test("keep a VM off a node that needs one of its ports", () => {
    const ownPorts = [{ protocol: "tcp", first: 7102, last: 7102, purpose: "the store" }] as const;
    const web = vm("web", { ports: [{ hostAddress: "0.0.0.0", hostPort: 7102, guestPort: 80, protocol: "tcp" }] });
    assert.equal(plan([node("a", { ownPorts }), node("b")], [web])[0]?.nodeId, "b");
    assert.match(
      JSON.stringify(plan([node("a", { ownPorts })], [web])),
      /cannot publish the VM's ports: port 7102\/tcp is reserved for the store/,
    );
  });

  test("judge the ports of each VM, even if the VMs are otherwise alike", () => {
    const ownPorts = [{ protocol: "tcp", first: 7102, last: 7102, purpose: "the store" }] as const;
    const port = { hostAddress: "0.0.0.0", guestPort: 80, protocol: "tcp" } as const;
    const vms = [7102, 8080].map((hostPort) => vm(String(hostPort), { ports: [{ ...port, hostPort }] }));
    const nodeIds = plan([node("a", { ownPorts })], vms).map(({ nodeId }) => nodeId);
    assert.deepEqual(nodeIds, [undefined, "a"]);
  });

  test("pack VMs if requested, and separate those that must not share a node", () => {
    const nodes = [node("a"), node("b", { allocated: { vcpus: 2, memoryBytes: 0, diskBytes: 0 }, vmCount: 1 })];
    const placed = (rules: Partial<PlacementRules>, count: number) =>
      plan(
        nodes,
        Array.from({ length: count }, (_, index) => vm(String(index), { rules: { ...noRules, ...rules } })),
      );
    assert.deepEqual(
      placed({ placement: "pack" }, 2).map(({ nodeId }) => nodeId),
      ["b", "b"],
    );
    const apart = placed({ labels: { app: "web" }, antiAffinity: ["app=web"] }, 3);
    assert.deepEqual(
      apart.map(({ nodeId }) => nodeId),
      ["a", "b", undefined],
    );
    assert.equal(apart[2]?.refusals[0]?.message, "has a VM next to which this VM must not run (app=web)");
    assert.deepEqual(
      placed({ labels: { app: "db" }, affinity: ["app=db"] }, 3).map(({ nodeId }) => nodeId),
      ["a", "a", "a"],
    );
  });

  test("do not let affinity or anti-affinity reach into another project", () => {
    const inProject = (project: string, rules: Partial<PlacementRules>, vmId = project) =>
      vm(vmId, { project, rules: { ...noRules, ...rules } });
    const nodesOf = (...pending: readonly PendingVm[]) => plan([node("a")], pending).map(({ nodeId }) => nodeId);
    const [labelled, avoiding] = [{ labels: { app: "db" } }, { antiAffinity: ["app=db"] }];
    assert.deepEqual(nodesOf(inProject("blog", labelled), inProject("shop", avoiding)), ["a", "a"]);
    assert.deepEqual(nodesOf(inProject("blog", avoiding), inProject("shop", labelled)), ["a", "a"]);
    assert.deepEqual(nodesOf(inProject("blog", labelled), inProject("shop", { affinity: ["app=db"] })), [
      "a",
      undefined,
    ]);
    assert.deepEqual(nodesOf(inProject("blog", labelled), inProject("blog", avoiding, "other")), ["a", undefined]);
  });

  test("do not name the VMs of another project in their reasons", () => {
    const vmNames = (project: string) => (project === "blog" ? ["diary"] : []);
    const held = { vcpus: 1, memoryBytes: 1024 * MEBIBYTE, diskBytes: 0 };
    const full = node("a", { allocated: held, vmCount: 1, stopped: { ...held, vmCount: 1, vmNames } });
    const reasonFor = (project: string) => plan([full], [vm("1", { project })])[0]?.refusals[0]?.message ?? "";
    assert.match(reasonFor("blog"), /diary/);
    assert.doesNotMatch(reasonFor("shop"), /diary|^$/);
  });

  test("say which constraint a node does not meet", () => {
    const nodes = [node("a", { labels: { zone: "a" } }), node("b", { labels: { zone: "b", gpu: "" } })];
    const [first, second] = plan(nodes, [
      vm("1", { rules: { ...noRules, constraints: ["zone!=a", "zone==b", "gpu"] } }),
      vm("2", { rules: { ...noRules, constraints: ["zone=c"] } }),
    ]);
    assert.equal(first?.nodeId, "b");
    assert.deepEqual(
      second?.refusals.map(({ reason, message }) => [reason, message]),
      [
        ["constraint", "does not meet the constraint zone=c"],
        ["constraint", "does not meet the constraint zone=c"],
      ],
    );
  });

  test("spread VMs over nodes", () => {
    const decisions = plan([node("a"), node("b")], [vm("1"), vm("2"), vm("3"), vm("4")]);
    assert.deepEqual(
      decisions.map((decision) => decision.nodeId),
      ["a", "b", "a", "b"],
    );
  });

  test("prefer the node whose scarcest resource is least used", () => {
    const tightInMemory = node("a", { allocated: { vcpus: 0, memoryBytes: 700 * MEBIBYTE, diskBytes: 0 } });
    const tightInCpus = node("b", { allocated: { vcpus: 4, memoryBytes: 0, diskBytes: 0 } });
    assert.equal(plan([tightInMemory, tightInCpus], [vm("1")])[0]?.nodeId, "b");
  });

  test("serve the oldest first, without delaying younger VMs that fit", () => {
    const decisions = plan(
      [node("a")],
      [
        vm("young", { createTimeMs: 2, memoryBytes: 1024 * MEBIBYTE }),
        vm("huge", { createTimeMs: 0, memoryBytes: 4096 * MEBIBYTE }),
        vm("old", { createTimeMs: 1 }),
      ],
    );
    assert.deepEqual(
      decisions.map(({ vmId, nodeId }) => [vmId, nodeId]),
      [
        ["huge", undefined],
        ["old", "a"],
        ["young", undefined],
      ],
    );
  });

  test("say for each node why it cannot run a VM, as text and as a code", () => {
    const full = { vcpus: 8, memoryBytes: 0, diskBytes: 0 };
    const [decision] = plan(
      [
        node("a", { allocated: full }),
        node("b", { allocated: { vcpus: 0, memoryBytes: 900 * MEBIBYTE, diskBytes: 0 } }),
        node("c", { cordoned: true }),
        node("d", { alive: false }),
        node("e", { vmCount: 100 }),
        node("f", { allocated: { vcpus: 0, memoryBytes: 0, diskBytes: 9999 * MEBIBYTE } }),
      ],
      [vm("1", { diskBytes: 10 * MEBIBYTE })],
    );
    assert.deepEqual(
      decision?.refusals.map(({ nodeId, reason }) => [nodeId, reason]),
      [
        ["a", "insufficient_vcpus"],
        ["b", "insufficient_memory"],
        ["c", "cordoned"],
        ["d", "not_alive"],
        ["e", "too_many_vms"],
        ["f", "insufficient_disk"],
      ],
    );
    assert.equal(decision.refusals[1]?.message, "has 124 MiB of 1 GiB of memory free, 256 MiB are needed");
  });

  test("say how much of a full node belongs to stopped VMs, and to which ones", () => {
    const allocated = { vcpus: 8, memoryBytes: 512 * MEBIBYTE, diskBytes: 0 };
    const refusalOf = (stopped: SchedulableNode["stopped"]) =>
      plan([node("a", { allocated, stopped })], [vm("1")])[0]?.refusals[0]?.message;
    const one = { vcpus: 2, memoryBytes: 256 * MEBIBYTE, diskBytes: 0, vmCount: 1, vmNames: () => ["db"] };
    assert.equal(refusalOf(one), "has 0 of 8 vCPUs free, 1 is needed; 1 stopped VM holds 2 (db)");
    const many = { ...one, vcpus: 6, vmCount: 5, vmNames: () => ["db", "web", "ci"] };
    assert.equal(refusalOf(many), "has 0 of 8 vCPUs free, 1 is needed; 5 stopped VMs hold 6 (db, web, ci, …)");
    assert.equal(refusalOf(noneStopped), "has 0 of 8 vCPUs free, 1 is needed");
  });

  test("report that there are no nodes", () => {
    assert.equal(plan([], [vm("1")])[0]?.refusals[0]?.reason, "no_nodes");
  });

  test("count the nodes that are not named", () => {
    const nodes = Array.from({ length: 500 }, (_, index) => node(`node-${index}`, { cordoned: index % 2 === 0 }));
    const [decision] = plan(nodes, [vm("1", { memoryBytes: 2048 * MEBIBYTE })]);
    assert.ok(decision !== undefined && decision.refusals.length <= MAXIMUM_REFUSALS + 2);
    assert.equal(decision.refusals.filter(({ nodeId }) => nodeId !== "").length, MAXIMUM_REFUSALS);
    assert.match(decision.refusals.at(-1)?.message ?? "", /^24\d more nodes: /);
  });

  test("ignore disk space for VMs without disks", () => {
    const noDisk = node("a", { capacity: { vcpus: 8, memoryBytes: 1024 * MEBIBYTE, diskBytes: 0 } });
    assert.equal(plan([noDisk], [vm("1")])[0]?.nodeId, "a");
  });
});

test("a plan never exceeds the resources, includes every VM, and always says why a VM is not placed", () => {
  const resources = (most: number) =>
    fc.record({
      vcpus: fc.integer({ min: 0, max: most }),
      memoryBytes: fc.integer({ min: 0, max: most }),
      diskBytes: fc.integer({ min: 0, max: most }),
    });
  const nodes = fc.uniqueArray(
    fc.record({
      id: fc.stringMatching(/^[a-z]{1,3}$/),
      capacity: resources(16),
      allocated: resources(8),
      stopped: fc.constant(noneStopped),
      vmCount: fc.integer({ min: 0, max: 6 }),
      alive: fc.boolean(),
      cordoned: fc.boolean(),
      labels: fc.constantFrom({}, { zone: "a" }, { zone: "b" }),
      hostAddresses: fc.constantFrom([], ["10.0.0.1"], ["10.0.0.2"]),
    }),
    { selector: ({ id }) => id, maxLength: 6 },
  );
  const pending = fc.uniqueArray(
    fc.record({
      vmId: fc.uuid(),
      project: fc.constant("default"),
      vmName: fc.constant("vm"),
      ports: fc.constant([]),
      vcpus: fc.integer({ min: 1, max: 6 }),
      memoryBytes: fc.integer({ min: 1, max: 6 }),
      diskBytes: fc.integer({ min: 0, max: 3 }),
      createTimeMs: fc.integer({ min: 0, max: 3 }),
      rules: fc.record({
        placement: fc.constantFrom("spread" as const, "pack" as const),
        constraints: fc.constantFrom([], [], ["zone=a"], ["zone!=b"]),
        affinity: fc.constantFrom([], [], ["app=db"]),
        antiAffinity: fc.constantFrom([], [], ["app=web"]),
        labels: fc.constantFrom({}, { app: "web" }, { app: "db" }),
      }),
      addresses: fc.constantFrom([], [], ["10.0.0.1"]),
      leavingNodeIds: fc.constant([]),
    }),
    { selector: ({ vmId }) => vmId, maxLength: 15 },
  );
  fc.assert(
    fc.property(nodes, pending, (someNodes, somePending) => {
      const decisions = plan(someNodes, somePending, 8);
      assert.deepEqual(decisions.map(({ vmId }) => vmId).toSorted(), somePending.map(({ vmId }) => vmId).toSorted());
      for (const { id, capacity, allocated, alive, cordoned, vmCount, labels } of someNodes) {
        const taken = decisions.flatMap((decision) =>
          decision.nodeId === id ? somePending.filter((one) => one.vmId === decision.vmId) : [],
        );
        if (taken.length === 0) continue;
        assert.ok(alive && !cordoned && vmCount + taken.length <= 8);
        const apps = taken.map(({ rules }) => rules.labels.app);
        for (const { rules } of taken) {
          for (const term of rules.constraints)
            assert.equal(labels.zone === "a" || (term === "zone!=b" && labels.zone !== "b"), true);
          const beside = apps.toSpliced(apps.indexOf(rules.labels.app), 1);
          if (rules.antiAffinity.length > 0) assert.ok(!beside.includes("web"), "web runs beside a VM that avoids it");
          if (rules.affinity.length > 0) assert.ok(apps.includes("db"), "a VM runs without the db that it needs");
        }
        const sum = (key: "vcpus" | "memoryBytes" | "diskBytes") => taken.reduce((total, one) => total + one[key], 0);
        assert.ok(allocated.vcpus + sum("vcpus") <= capacity.vcpus);
        assert.ok(allocated.memoryBytes + sum("memoryBytes") <= capacity.memoryBytes);
        if (sum("diskBytes") > 0) assert.ok(allocated.diskBytes + sum("diskBytes") <= capacity.diskBytes);
      }
      for (const { nodeId, refusals } of decisions) {
        assert.equal(nodeId === undefined, refusals.length > 0);
        if (nodeId === undefined) assert.equal(refusals.length, Math.max(1, someNodes.length));
      }
      // The order in which nodes and VMs are handed in does not matter.
      assert.deepEqual(plan(someNodes.toReversed(), somePending.toReversed(), 8), decisions);
    }),
    { numRuns: 500, seed: 1 },
  );
});
