import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type TrashItem, TrashItemSchema } from "#gen/api/blixard/v1/trash_pb.ts";
import type { FakeCliIoOptions } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

const deleted = create(TrashItemSchema, {
  kind: "vm",
  id: "vm-1",
  ownerId: "vm-1",
  name: "web",
  project: "default",
  state: "deleted",
  sizeBytes: 3n << 20n,
  nodeIds: ["node-1"],
  time: timestampFromMs(1_700_000_000_000),
});
const older = { ...deleted, id: "set-1", state: "older", reason: "node-1 was lost" };
const differing = { ...older, state: "differing" };
const found = { ...older, id: "set-2", state: "found", nodeIds: ["node-3"] };
const orphan = { ...deleted, state: "orphaned", reason: "it has no record" };
const unnamed = { ...orphan, id: "vm-2", ownerId: "vm-2", name: "" };
const doubtful = { ...orphan, foundNodeIds: ["node-2"] };
const inShop = { ...orphan, id: "vm-3", ownerId: "vm-3", name: "cart", project: "shop" };
const withoutYes = [{ terminal: true, input: ["\n"] }, { terminal: true }, { input: ["y\n"] }];

async function run(words: string, items: readonly TrashItem[], io: FakeCliIoOptions = {}) {
  const calls: string[] = [];
  const accept = (verb: string, reference: string, ...details: string[]) => {
    calls.push([verb, reference, ...details].filter(Boolean).join(" "));
    return { item: items.find(({ id, name }) => id === reference || name === reference) ?? deleted };
  };
  await using node = await FakeNode.start({
    trash: {
      listTrash: ({ allProjects, project }) => ({
        items: items.filter((item) => allProjects || item.project === (project || "default")),
      }),
      restoreFromTrash: ({ item, newName, project, acceptMissingVolumes }) =>
        accept("restore", item, newName, project, acceptMissingVolumes ? "without volumes" : ""),
      purgeFromTrash: ({ item }) => accept("purge", item),
    },
  });
  return { calls, ...(await runOn(node, ["trash", ...words.split(" ")], io)) };
}

describe("trash list", () => {
  test("shows the state of each item and its reason, and other projects on request", async () => {
    const { io } = await run("list", [older, unnamed, inShop]);
    assert.match(io.output, /^web +vm +set-1 +older +3 MiB +node-1 .* node-1 was lost$/m);
    assert.match(io.output, /^\(unknown\) +vm +vm-2 +orphaned /m);
    assert.doesNotMatch(io.output, /cart/);
    assert.match((await run("list -A", [inShop])).io.output, /^shop +cart /m);
  });

  test("is named by `vm list` if there are orphans", async () => {
    await using node = await FakeNode.start({ vms: { listVms: () => ({ orphanCount: 2 }) } });
    assert.match((await runOn(node, ["vm", "list"])).io.errors, /2 more .*blixard trash list -A/);
  });
});

describe("trash restore", () => {
  test("does not ask if nothing is lost", async () => {
    assert.match((await run("restore web", [deleted])).io.output, /^VM web is restored\. To start it/);
    assert.deepEqual((await run("restore web --as old", [orphan])).calls, ["restore web old"]);
  });

  test("says what is lost, and then restores exactly that item", async () => {
    const { calls, io, exitCode } = await run("restore web", [older], { terminal: true, input: ["y\n"] });
    assert.equal(exitCode, 0, io.errors);
    assert.match(io.errors, /Everything that was written after 2023-11-14T22:13:20.000Z is lost/);
    assert.deepEqual(calls, ["restore set-1"]);
    assert.match((await run("restore web --yes", [found])).io.errors, /What only its present disks contain is lost/);
  });

  test("accepts a missing volume only after it has named it", async () => {
    const { calls, io } = await run("restore web --yes", [{ ...deleted, missingVolumes: ["data:/data"] }]);
    assert.match(io.errors, /without volume data.* finds none of its data in \/data/);
    assert.deepEqual(calls, ["restore web without volumes"]);
  });

  test("restores all orphans that have a description, each in its project", async () => {
    const items = [orphan, unnamed, inShop, older];
    const { calls, io } = await run("restore --all-orphans", items);
    assert.deepEqual(calls, ["restore vm-1 default", "restore vm-3 shop"]);
    assert.equal(io.output, "VM web is restored\nVM cart is restored\n");
    assert.match(io.errors, /VM vm-2 stays in the trash/);
    assert.deepEqual((await run("restore --all-orphans --project shop", items)).calls, ["restore vm-3 shop"]);
  });

  test("warns of an orphan whose other disks may be newer", async () => {
    const { calls, io } = await run("restore --all-orphans", [doubtful]);
    assert.deepEqual(calls, ["restore vm-1 default"]);
    assert.match(io.errors, /VM web from its data on node-1\. Its other data on node-2 may be newer/);
  });

  test("takes either one item or all orphans", async () => {
    for (const rest of ["", " web --all-orphans", " --all-orphans --as x", " --all-orphans --operation-id x"]) {
      assert.equal((await run(`restore${rest}`, [orphan])).exitCode, 2);
    }
  });
});

test("trash purge asks about a deleted item only on a terminal", async () => {
  assert.deepEqual((await run("purge web", [deleted])).calls, ["purge web"]);
  assert.deepEqual((await run("purge web", [deleted], { terminal: true })).calls, []);
});

const risky = {
  restore: [
    older,
    differing,
    found,
    doubtful,
    { ...older, kind: "volume" },
    { ...deleted, reason: "only older data is left" },
    { ...deleted, missingVolumes: ["data:/data"] },
  ],
  purge: [older, differing, found, orphan],
};

for (const [verb, items] of Object.entries(risky)) {
  test(`trash ${verb} gives up no data without a yes`, async () => {
    for (const item of items) {
      for (const io of withoutYes) {
        const { calls, exitCode } = await run(`${verb} web`, [item], io);
        assert.notEqual(exitCode, 0);
        assert.deepEqual(calls, []);
      }
    }
  });

  test(`trash ${verb} never chooses among several items by itself`, async () => {
    const unclear = await run(`${verb} web --yes`, [older, found]);
    assert.match(unclear.io.errors, /set-1: VM, older, on node-1.*; set-2: VM, found, on node-3/);
    assert.deepEqual(unclear.calls, []);
    assert.deepEqual((await run(`${verb} set-2 --yes`, [older, found])).calls, [`${verb} set-2`]);
  });

  test(`trash ${verb} sends the same request again when its item has left the list`, async () => {
    for (const listed of [[deleted], []]) {
      assert.deepEqual((await run(`${verb} web --operation-id once`, listed)).calls, [`${verb} web`]);
    }
  });
}
