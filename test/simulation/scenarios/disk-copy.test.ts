/** A VM can have a copy of its disks on a second node, and starts from it when its own node is lost. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { vmDiskCopyDiffering, vmDiskCopyMissing } from "#gen/telemetry/metrics.ts";
import { COPY_CHANNEL } from "#runtime/other-hosts.ts";
import { GARBAGE } from "#runtime/simulated/simulated-host.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { nodeProperties } from "#view/node-texts.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { deleteOlderDisks, listOlderDisks } from "./recovery.ts";
import { contentsOn, type Scene, scenario, WITH_COPY } from "./scene.ts";

const copyOf = async (scene: Scene) => (await scene.vm("db")).diskCopy ?? assert.fail("the VM has no copy");
const healthOn = (machine: SimulatedMachine) =>
  contentsOn(machine).map((content) => (content === GARBAGE ? "rotted" : "good"));

function expectPlaces(scene: Scene, own: SimulatedMachine, copy: SimulatedMachine): Promise<void> {
  return scene.expectVm("db", { state: "running", nodeId: own.id, diskCopy: { state: "complete", nodeId: copy.id } });
}

describe("a VM with two disk copies", () => {
  scenario("starts on the second node with its data when its node is lost, and gets another copy", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const third = scene.otherThan(first, second);
    first.powerOff();
    await scene.pass(60_000);
    await expectPlaces(scene, second, third);
    assert.deepEqual([scene.foundOn("own")], contentsOn(first));
    first.start();
    await scene.pass(30_000);
    assert.deepEqual(scene.holders(), [second.id, third.id].toSorted());
  });

  for (const [whose, lost] of [
    ["its own", "first"],
    ["the copy's", "second"],
  ] as const) {
    scenario(`gives up a slow new copy if ${whose} node returns, and sends that only the changes`, async (scene) => {
      const places = await scene.createCopiedVm();
      const stays = lost === "first" ? places.second : places.first;
      const third = scene.otherThan(places.first, places.second);
      scene.quirks.slowCopiesOn = third.id;
      places[lost].powerOff();
      await scene.pass(60_000);
      await scene.expectVm("db", { nodeId: stays.id, diskCopy: { state: "copying", nodeId: third.id } });
      const requests: Buffer[] = [];
      scene.quirks.onCopyRequest = (bytes) => void requests.push(bytes);
      places[lost].start();
      await scene.pass(60_000);
      await expectPlaces(scene, stays, places[lost]);
      assert.deepEqual(contentsOn(places[lost]), contentsOn(stays));
      const asked = (kind: string) => requests.some((bytes) => bytes.includes(`"kind":"${kind}"`));
      assert.deepEqual([asked("write"), asked("windows")], [true, false], "only a full comparison asks for windows");
    });
  }

  scenario("counts as a VM only on its own node, and the second node says that it keeps room", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    async function shownFor({ id }: SimulatedMachine) {
      const shown = nodeProperties(await scene.nodes.getNode({ node: id }), 0);
      return ["VMs", "Keeps room for"].map((wanted) => shown.find(([name]) => name === wanted)?.[1]);
    }
    assert.deepEqual(await shownFor(first), ["1", ""]);
    assert.deepEqual(await shownFor(second), ["0", "1 VM with a disk copy here, or on the way here"]);
  });

  scenario("obeys its user also if no other node can have the copy", async (scene) => {
    for (const node of ["node-2", "node-3"]) await scene.nodes.cordonNode({ node });
    await scene.createVm("db", WITH_COPY);
    await scene.expectVm("db", { state: "running", diskCopy: { state: "ended" } });
    await scene.change("stop", "db");
    await scene.expectVm("db", { state: "stopped" });
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running" });
    await scene.purge("db");
    assert.deepEqual(scene.holders(), []);
  });

  scenario(
    "starts from its copy after both nodes failed, also if the second one was drained meanwhile",
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      first.powerOff();
      second.powerOff();
      await scene.pass(30_000);
      await scene.settle(scene.nodes.drainNode({ node: second.id }));
      second.start();
      await scene.pass(30_000);
      await scene.expectVm("db", { state: "running" });
    },
  );

  scenario(
    "gets another copy when the second node is lost, and waits for its node until that is complete",
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      second.powerOff();
      scene.otherThan(first, second).powerOff();
      await scene.pass(60_000);
      assert.equal(first.host.guests.size, 1);
      const { state, reason } = await copyOf(scene);
      assert.equal(state, "ended");
      assert.match(reason, /no other node is suitable|does not answer/);
      assert.equal(scene.telemetry.series(vmDiskCopyMissing).filter(({ value }) => value === 1).length, 1);
      first.powerOff();
      second.start();
      await scene.pass(60_000);
      await scene.expectVm("db", { state: "lost", reason: "copy_incomplete" });
      first.start();
      await scene.pass(60_000);
      await expectPlaces(scene, first, second);
    },
  );

  scenario(
    "waits longer and longer for the next copy if they keep failing, and not after one that has lasted",
    { nodes: 2 },
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      async function secondsWithoutCopy(): Promise<number> {
        scene.damage(second, "corrupt");
        await scene.until("the next check of the copy", async () => (await copyOf(scene)).state !== "complete");
        const startMs = scene.cluster.clock.now();
        await scene.until("the next copy", async () => (await copyOf(scene)).state === "copying");
        const seconds = Math.ceil((scene.cluster.clock.now() - startMs) / 1000);
        await scene.pass(10_000);
        await expectPlaces(scene, first, second);
        return seconds;
      }
      for (const pause of [0, 10, 20, 40, 80]) {
        const seconds = await secondsWithoutCopy();
        assert.ok(seconds >= pause && seconds < pause + 20, `${seconds} s instead of ${pause} s`);
      }
      await scene.pass(600_000);
      assert.ok((await secondsWithoutCopy()) < 10);
    },
  );
});

describe("a VM with a complete copy", () => {
  scenario("moves to the node with its copy and back, and has a complete copy all the time", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    for (const from of [first, second, first]) {
      await scene.vms.migrateVm({ vm: "db" });
      for (let step = 0; step < 100; step++) {
        await scene.pass(100);
        await scene.expectVm("db", { diskCopy: { state: "complete" } });
      }
      await expectPlaces(scene, from === first ? second : first, from);
      assert.deepEqual(await listOlderDisks(scene, "db"), []);
      assert.equal(contentsOn(from).length, 1);
    }
    second.powerOff();
    await scene.pass(60_000);
    await scene.expectVm("db", { state: "running" });
  });

  scenario(
    "starts from the disks that it has just left, also if their node has not heard that they are the copy",
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      await scene.vms.migrateVm({ vm: "db", node: second.id });
      // An answer of the API would come too late.
      const hasMoved = () => scene.cluster.view().findVm("db")?.placement?.nodeId === second.id;
      await scene.until("the move", hasMoved, { stepMs: 1 });
      first.powerOff();
      second.powerOff();
      first.start();
      await scene.pass(90_000);
      await scene.expectVm("db", { state: "running", nodeId: first.id });
    },
  );

  scenario("keeps its copy when a move to it is cancelled, and can move there afterwards", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const diskCopy = await copyOf(scene);
    await scene.vms.migrateVm({ vm: "db", node: second.id });
    await scene.until("the machine that receives it", () => second.host.guests.size > 0);
    await scene.settle(scene.vms.cancelVmMigration({ vm: "db" }));
    await scene.expectVm("db", { nodeId: first.id, diskCopy });
    await scene.settle(scene.vms.migrateVm({ vm: "db", node: second.id }));
    await expectPlaces(scene, second, first);
  });

  scenario("lets only its own node connect to that copy", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const vm = await scene.vm("db");
    const { agent } = second.daemon ?? assert.fail("its daemon does not run");
    for (const { id } of scene.machines)
      assert.equal(await succeeds(agent.openChannel(vm.id, id, COPY_CHANNEL)), id === first.id);
  });

  scenario("is drained to the node of its copy, although another one has more room", { nodes: 4 }, async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.nodes.drainNode({ node: first.id });
    await scene.pass(40_000);
    await scene.expectVm("db", { nodeId: second.id, diskCopy: { state: "complete" } });
    assert.notEqual((await copyOf(scene)).nodeId, first.id);
  });

  scenario(
    "takes its own disks along when it moves to a copy that differs, and keeps that copy",
    { nodes: 2 },
    async (scene) => {
      const { second } = await scene.createCopiedVm();
      scene.damage(second, "rot");
      await scene.settle(scene.vms.scrubVm({ vm: "db" }));
      await scene.vms.migrateVm({ vm: "db" });
      await scene.pass(60_000);
      await scene.expectVm("db", { nodeId: second.id });
      assert.deepEqual(healthOn(second), ["rotted", "good"]);
    },
  );

  scenario(
    "gets its next copy on the node that has the last one, after a crash and after a move to a third node",
    { nodes: 4 },
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      for (let round = 0; round < 3; round++) {
        await scene.settle(scene.endGuest("db", "crash"));
        await expectPlaces(scene, first, second);
      }
      const third = scene.otherThan(first, second);
      await scene.vms.migrateVm({ vm: "db", node: third.id });
      await scene.pass(30_000);
      await expectPlaces(scene, third, first);
    },
  );

  scenario(
    "reports copies that differ, and a repair keeps the one that it replaces until a user deletes it",
    { nodes: 2 },
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      async function scrub(repair: boolean) {
        await scene.settle(scene.vms.scrubVm({ vm: "db", repair }));
        await expectPlaces(scene, first, second);
        const copy = await copyOf(scene);
        assert.equal(copy.scrubRequestTime, undefined);
        return {
          shown: copy.scrub?.differences.map(({ disk, bytes }) => `${disk} ${bytes}`),
          measured: scene.telemetry.series(vmDiskCopyDiffering).map(({ value }) => value),
        };
      }
      assert.deepEqual(await scrub(false), { shown: [], measured: [] });
      scene.damage(second, "rot");
      assert.deepEqual(await scrub(false), { shown: ["own 4096"], measured: [4096] });
      assert.deepEqual(await scrub(true), { shown: undefined, measured: [] });
      await scene.pass(60_000);
      assert.deepEqual(healthOn(second), ["rotted", "good"]);
      await deleteOlderDisks(scene, "db");
      assert.deepEqual(healthOn(second), ["good"]);
    },
  );

  scenario("is scrubbed again when the interval has passed, which is an hour here", { nodes: 2 }, async (scene) => {
    await scene.createCopiedVm();
    const scrubSeconds = async () => Number((await copyOf(scene)).scrub?.time?.seconds);
    await scene.settle(scene.vms.scrubVm({ vm: "db" }));
    const before = await scrubSeconds();
    await scene.pass(3_660_000);
    assert.equal(Math.floor(((await scrubSeconds()) - before) / 60), 60);
  });

  scenario("keeps its copy while it is stopped, and leaves nothing when it is deleted", async (scene) => {
    const { first } = await scene.createCopiedVm();
    await scene.change("stop", "db");
    first.powerOff();
    await scene.pass(40_000);
    await scene.expectVm("db", { state: "stopped" });
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running" });
    first.start();
    await scene.pass();
    await scene.purge("db");
    assert.deepEqual(scene.holders(), []);
  });
});

describe("a VM that has a complete copy", () => {
  scenario("keeps it through a reboot, and through a stop and a start, but not through a crash", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const copy = await copyOf(scene);
    await scene.settle(scene.endGuest("db", "reboot"));
    await scene.change("stop", "db");
    await scene.change("start", "db");
    assert.deepEqual([scene.boots, await copyOf(scene)], [3, copy]);
    await scene.settle(scene.endGuest("db", "crash"));
    await expectPlaces(scene, first, second);
    assert.notDeepEqual((await copyOf(scene)).time, copy.time);
  });

  scenario("keeps it through a suspension, and through restarts of both daemons meanwhile", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const diskCopy = await copyOf(scene);
    for (const verb of ["suspend", "stop"] as const) {
      await scene.change(verb, "db");
      for (const machine of [first, second]) {
        machine.killDaemon();
        machine.start();
      }
      await scene.pass();
      await scene.change("start", "db");
      await scene.expectVm("db", { state: "running", diskCopy });
    }
    assert.equal(scene.boots, 2);
  });

  scenario("keeps it when snapshots are made, restored and deleted while it is stopped", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const diskCopy = await copyOf(scene);
    await scene.change("stop", "db");
    for (const name of ["kept", "unwanted"]) await scene.vms.createVmSnapshot({ vm: "db", name });
    await scene.vms.restoreVmSnapshot({ vm: "db", name: "kept" });
    await scene.vms.deleteVmSnapshot({ vm: "db", name: "unwanted" });
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", diskCopy });
    assert.deepEqual(contentsOn(second), contentsOn(first));
  });

  scenario("waits for its node while it is suspended, and boots from the copy when it is started", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.change("suspend", "db");
    first.powerOff();
    await scene.pass(60_000);
    await scene.expectVm("db", { state: "stopped", reason: "suspended", nodeId: first.id });
    await scene.change("start", "db");
    await scene.expectVm("db", { state: "running", nodeId: second.id });
    assert.deepEqual([scene.foundOn("own")], contentsOn(first));
  });

  scenario(
    "sends only its changes to a node that was away, and is still scrubbed in time",
    { nodes: 2 },
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const { time: madeTime } = await copyOf(scene);
      // Only a comparison of all data could heal this.
      scene.damage(second, "rot");
      second.powerOff();
      await scene.pass(60_000);
      second.start();
      await scene.pass(60_000);
      await expectPlaces(scene, first, second);
      assert.deepEqual([healthOn(second), (await copyOf(scene)).scrub?.time], [["rotted"], madeTime]);
      await scene.settle(scene.vms.scrubVm({ vm: "db" }));
      assert.partialDeepStrictEqual((await copyOf(scene)).scrub?.differences, [{ disk: "own", bytes: 4096n }]);
    },
  );

  scenario("keeps it when the relay and the servers crash", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const diskCopy = await copyOf(scene);
    for (const { host } of [first, second]) host.killCopyProcesses();
    await scene.pass(30_000);
    await scene.expectVm("db", { state: "running", diskCopy });
    assert.deepEqual(contentsOn(second), contentsOn(first));
  });
});

scenario("a VM gets its copy soon after copies have failed while the clocks were ahead", async (scene) => {
  const hourMs = 3_600_000;
  await scene.createCopiedVm();
  for (const machine of scene.machines) machine.stepClock(hourMs);
  const placement = () => scene.cluster.view().findVm("db")?.placement;
  for (const _ of [1, 2]) {
    const { toNodeId, epoch } = await scene.until("a copy", () => completeDiskCopy(placement()));
    scene.damage(scene.machine(toNodeId), "destroy");
    await scene.until("its end", () => completeDiskCopy(placement())?.epoch !== epoch);
  }
  assert.ok(placement()?.diskCopy?.retryTimeMs);
  for (const machine of scene.machines) machine.stepClock(-hourMs);
  await scene.until("the next copy", () => completeDiskCopy(placement()), { limitMs: 60_000 });
});

scenario(
  "a VM gets its copy on a node that its own can reach, although all nodes are alive",
  { nodes: 4 },
  async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const third = scene.otherThan(first, second);
    const fourth = scene.otherThan(first, second, third);
    scene.cluster.network.cut([first.id], [second.id, third.id]);
    const copy = () => completeDiskCopy(scene.cluster.view().findVm("db")?.placement);
    await scene.until("a new copy", () => copy()?.toNodeId === fourth.id, { limitMs: 180_000 });
  },
);

scenario("a copy goes to another node if the link is cut while its node prepares it", { nodes: 4 }, async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const placement = () => scene.cluster.view().findVm("db")?.placement;
  scene.quirks.refusedCopies = true;
  scene.damage(second, "destroy");
  await scene.until("a new copy", () => placement()?.diskCopy?.state === "copying");
  await scene.pass(10_000);
  const third = scene.machine(placement()?.diskCopy?.toNodeId);
  scene.cluster.network.cut([first.id], [third.id]);
  scene.quirks.refusedCopies = false;
  const fourth = scene.otherThan(first, second, third);
  await scene.until("a complete copy", () => completeDiskCopy(placement())?.toNodeId === fourth.id, {
    limitMs: 180_000,
  });
});

scenario("a copy that takes long survives one ping without an answer", async (scene) => {
  const copy = () => scene.cluster.view().findVm("db")?.placement?.diskCopy;
  scene.quirks.refusedCopies = true;
  await scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_COPY } });
  const { epoch, fromNodeId, toNodeId } = await scene.until("a copy", copy);
  // The sender pings after a minute, and waits for 20 s.
  await scene.pass(55_000);
  const heal = scene.cluster.network.cut([fromNodeId], [toNodeId]);
  await scene.pass(27_000);
  heal();
  scene.quirks.refusedCopies = false;
  await scene.pass(60_000);
  assert.partialDeepStrictEqual(copy(), { epoch, state: "complete" });
});
