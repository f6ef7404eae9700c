/** A guest with two copies depends on the node with its copy, and not on the store or on a daemon. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { isLeased } from "#disks/rules/copy-lease.ts";
import { vmTakeover } from "#gen/telemetry/events.ts";
import { vmTakeovers } from "#gen/telemetry/metrics.ts";
import type { HostEvent } from "#runtime/simulated/simulated-host.ts";
import { loseQuorum } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { STORE } from "../world/remote-store.ts";
import { saveStore } from "./recovery.ts";
import { type Scene, scenario } from "./scene.ts";

const MINUTE_MS = 60_000;
/** A scene's guests write twice a second, so a pause between two writes is that much longer than the stall. */
const WRITE_INTERVAL_MS = 500;

const copyOf = (scene: Scene) => completeDiskCopy(scene.cluster.view().findVm("db")?.placement);

/** Returns the longest time between two confirmed writes from now on. */
function watchStalls({ cluster }: Scene): () => number {
  let lastMs = cluster.scheduler.nowMs;
  let longestMs = 0;
  const readLongestMs = (): number => Math.max(longestMs, cluster.scheduler.nowMs - lastMs);
  cluster.observers.add({
    onHostEvent(_machine, { kind }) {
      if (kind === "synced") [longestMs, lastMs] = [readLongestMs(), cluster.scheduler.nowMs];
    },
  });
  return () => Math.max(0, Math.round(readLongestMs() - WRITE_INTERVAL_MS));
}

const guestOn = ({ id, host }: SimulatedMachine) => [...host.guests.values()][0] ?? assert.fail(`${id} has no guest`);

function cutOff({ cluster, machines }: Scene, { id }: SimulatedMachine): () => void {
  return cluster.network.cut([id], [STORE, ...machines.map((each) => each.id)]);
}

/** Records what happens to guests from now on. The keys are like `node-1 frozen`, and the values the first times. */
function watchEvents({ cluster }: Scene) {
  const startMs = cluster.scheduler.nowMs;
  const times = new Map<string, number>();
  cluster.observers.add({
    onHostEvent: ({ id }, { kind }) => void times.getOrInsert(`${id} ${kind}`, cluster.scheduler.nowMs - startMs),
  });
  return ({ id }: SimulatedMachine, kind: HostEvent["kind"]): number => times.get(`${id} ${kind}`) ?? Infinity;
}

const FAULTS_OF_COPY: Readonly<Record<string, (scene: Scene, own: SimulatedMachine, copy: SimulatedMachine) => void>> =
  {
    "loses its power": (_scene, _own, copy) => copy.powerOff(),
    "cannot be reached from the VM's node alone": ({ cluster }, own, copy) => cluster.network.cut([own.id], [copy.id]),
    "loses its daemon and its servers": (_scene, _own, copy) => (copy.killDaemon(), copy.host.killCopyProcesses()),
  };

describe("writes of a guest with two copies", () => {
  for (const [name, begin] of Object.entries(FAULTS_OF_COPY)) {
    scenario(`stall for at most 3 s when the node of its copy ${name}`, async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const stallMs = watchStalls(scene);
      begin(scene, first, second);
      await scene.pass(10_000);
      assert.ok(stallMs() <= 3_000, `${stallMs()} ms`);
      assert.notEqual(copyOf(scene)?.toNodeId, second.id);
      assert.equal(scene.boots, 1);
    });
  }

  scenario("wait for a node that is only slow, but not for ever", async (scene) => {
    const { second } = await scene.createCopiedVm();
    const copy = copyOf(scene);
    second.host.setStarved(true);
    second.pauseDaemon(10_000);
    await scene.pass(10_000);
    const readWarnings = async () => (await scene.vms.listVms({})).vms.flatMap(({ status }) => status?.warnings ?? []);
    assert.match((await readWarnings()).join(), /^the guest is frozen/);
    second.host.setStarved(false);
    await scene.pass();
    assert.deepEqual([copyOf(scene), scene.boots, await readWarnings()], [copy, 1, []]);

    const stallMs = watchStalls(scene);
    second.host.setStarved(true);
    await scene.until("the copy to end", () => copyOf(scene)?.epoch !== copy?.epoch);
    await scene.pass(1_000);
    assert.ok(stallMs() < 22_000, `${stallMs()} ms`);
  });

  scenario("keep their copy if its node returns before the store does", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const copy = copyOf(scene);
    const regainQuorum = loseQuorum(scene.cluster);
    const heal = scene.cluster.network.cut([first.id], [second.id]);
    await scene.pass(MINUTE_MS);
    heal();
    await scene.pass(2_000);
    const stallMs = watchStalls(scene);
    await scene.pass();
    regainQuorum();
    await scene.pass();
    assert.deepEqual([copyOf(scene), stallMs(), scene.boots], [copy, 0, 1]);
  });
});

describe("a guest with two copies", () => {
  scenario("runs on without the store and the third node, as long as its copy answers", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const [timeOf, stallMs] = [watchEvents(scene), watchStalls(scene)];
    scene.otherThan(first, second).powerOff();
    loseQuorum(scene.cluster);
    await scene.pass(MINUTE_MS);
    for (const machine of [first, second]) machine.killDaemon();
    await scene.pass(5 * MINUTE_MS);
    assert.deepEqual([timeOf(first, "frozen"), stallMs()], [Infinity, 0]);
  });

  scenario(
    "is frozen when it loses its copy, thaws when the store has ended that, and then needs no lease",
    async (scene) => {
      const { first, second } = await scene.createCopiedVm();
      const timeOf = watchEvents(scene);
      const regainQuorum = loseQuorum(scene.cluster);
      second.powerOff();
      scene.otherThan(first, second).powerOff();
      await scene.pass(MINUTE_MS);
      assert.ok(timeOf(first, "frozen") <= 2_000 && guestOn(first).isFrozen);
      // The next daemon finds it frozen.
      first.killDaemon();
      first.start();
      regainQuorum();
      await scene.until("the thaw", () => !guestOn(first).isFrozen);
      await scene.pass();
      const stallMs = watchStalls(scene);
      cutOff(scene, first);
      await scene.pass(MINUTE_MS);
      assert.deepEqual([stallMs(), scene.boots], [0, 1]);
    },
  );

  scenario("that is cut off is frozen before its successor gets a network, and is ended unthawed", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const timeOf = watchEvents(scene);
    const heal = cutOff(scene, first);
    await scene.pass(MINUTE_MS);
    assert.ok(timeOf(first, "frozen") < timeOf(second, "connected"));
    heal();
    await scene.pass();
    assert.deepEqual([first.host.guests.size, timeOf(first, "thawed")], [0, Infinity]);
    assert.equal(guestOn(second).isNetworkHeld, false);
  });

  for (const verb of ["start", "stop"] as const) {
    scenario(
      `loses its lease in a takeover, if the VM should ${verb} and its node still reaches the copy`,
      async (scene) => {
        const { first, second } = await scene.createCopiedVm();
        const third = scene.otherThan(first, second);
        const timeOf = watchEvents(scene);
        first.killDaemon();
        await scene.vms[`${verb}Vm`]({ vm: "db" });
        scene.cluster.network.cut([first.id], [third.id]);
        await scene.pass(MINUTE_MS);
        await scene.expectVm("db", { nodeId: second.id, state: verb === "start" ? "running" : "stopped" });
        assert.ok(timeOf(first, "frozen") < timeOf(second, "connected") && guestOn(first).isFrozen);
      },
    );
  }

  scenario("that reboots gets its network only with a lease", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const regainQuorum = loseQuorum(scene.cluster);
    await scene.settle(Promise.resolve(guestOn(first).end("reboot")));
    assert.deepEqual([scene.boots, guestOn(first).isNetworkHeld], [2, false]);
    second.killDaemon();
    await scene.settle(Promise.resolve(guestOn(first).end("reboot")));
    assert.deepEqual([scene.boots, guestOn(first).isNetworkHeld], [3, true]);
    await scene.settle(Promise.resolve(regainQuorum()));
    assert.deepEqual([scene.boots, guestOn(first).isNetworkHeld], [3, false]);
  });

  scenario("whose start a killed daemon finishes after the takeover never gets its network", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.settle(scene.vms.stopVm({ vm: "db" }));
    await scene.vms.startVm({ vm: "db" });
    await scene.until("the hypervisor", () => first.host.guests.size > 0, { stepMs: 1 });
    first.killDaemon();
    const timeOf = watchEvents(scene);
    await scene.pass(MINUTE_MS);
    first.start();
    await scene.pass();
    await scene.expectVm("db", { nodeId: second.id, state: "running" });
    assert.ok(timeOf(second, "synced") < timeOf(first, "disks_opened") && timeOf(first, "disks_opened") < Infinity);
    assert.deepEqual([first.host.guests.size, timeOf(first, "connected")], [0, Infinity]);
  });

  scenario("is not taken over from a copy that a recovered store calls complete", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const recover = await saveStore(scene);
    second.powerOff();
    await scene.pass(5_000);
    first.powerOff();
    await recover();
    for (const machine of [second, scene.otherThan(first, second)]) machine.start();
    await scene.pass(2 * MINUTE_MS);
    await scene.expectVm("db", { state: "lost", reason: "copy_incomplete" });
  });
});

describe("a takeover", () => {
  scenario("boots within 3 s of a power loss, and is an event in the trace of the move", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    const timeOf = watchEvents(scene);
    first.powerOff();
    await scene.pass();
    assert.ok(timeOf(second, "disks_opened") <= 3_000, `${timeOf(second, "disks_opened")} ms`);
    assert.ok(timeOf(second, "connected") <= 5_500, `${timeOf(second, "connected")} ms`);
    const { telemetry } = scene;
    const counts = telemetry.series(vmTakeovers).filter(({ value }) => value > 0);
    assert.partialDeepStrictEqual(counts, [{ attributes: { "blixard.vm.lease": "copy" }, value: 1 }]);
    const [event] = telemetry.logs.filter(({ eventName }) => eventName === vmTakeover.name);
    assert.equal(event?.context?.traceId, telemetry.spansNamed("vm.start").at(-1)?.traceId);
  });

  scenario("leaves a guest with its dead daemon as long as it runs, and no longer", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    first.killDaemon();
    await scene.pass(7 * MINUTE_MS);
    assert.deepEqual([guestOn(first).freeze, scene.boots], [undefined, 1]);
    guestOn(first).end("panic");
    await scene.pass();
    await scene.expectVm("db", { state: "running", nodeId: second.id });
  });

  scenario("is fast again after a move to the copy", async (scene) => {
    const { first, second } = await scene.createCopiedVm();
    await scene.vms.migrateVm({ vm: "db", node: second.id });
    await scene.until("the swap", () => copyOf(scene)?.toNodeId === first.id, { stepMs: 1 });
    assert.equal(isLeased(copyOf(scene) ?? assert.fail()), false);
    await scene.pass();
    assert.ok(isLeased(copyOf(scene) ?? assert.fail()));
    assert.equal(guestOn(second).freeze, undefined);
  });
});
