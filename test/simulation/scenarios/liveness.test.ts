/** A liveness check restarts a guest that hangs, unless the restart could not help. */
import assert from "node:assert/strict";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { vmRestarts } from "#gen/telemetry/metrics.ts";
import { loseQuorum } from "../world/cluster.ts";
import { STORE } from "../world/remote-store.ts";
import { type Scene, scenario } from "./scene.ts";

const CHECK = { livePort: 80, livePath: "/health" };

const guestsOf = ({ machines }: Scene) => machines.flatMap(({ host }) => [...host.guests.values()]);

function setHung(scene: Scene, isHung: boolean): void {
  for (const guest of guestsOf(scene)) guest.isHung = isHung;
}

scenario("a guest that hangs is restarted after its timeout, and everything says why", { nodes: 1 }, async (scene) => {
  await scene.createVm("web", CHECK);
  await scene.expectVm("web", { liveness: { state: "passing" } });
  setHung(scene, true);
  await scene.pass(29_000);
  await scene.expectVm("web", { restarts: 0, warnings: ["its liveness check fails: port 80 does not answer"] });
  const explain = () => scene.client(ExplainService).explainVm({ vm: "web" });
  assert.match((await explain()).summary, /But its liveness check fails/);

  await scene.pass();
  const detail = "port 80 does not answer; the check has failed for 30s";
  const lastExit = { cause: "liveness_failed", detail };
  await scene.expectVm("web", { state: "running", restarts: 1, lastExit, liveness: { state: "passing" } });
  assert.ok((await explain()).entries.some(({ reasons }) => reasons.includes(detail)));
  assert.equal(scene.telemetry.spansNamed("vm.end_hung").length, 1);
  assert.equal(scene.telemetry.value(vmRestarts, { "blixard.vm.exit_cause": "liveness_failed" }), 1);
});

scenario("an earlier restart is not blamed for the end of a guest that hangs", { nodes: 1 }, async (scene) => {
  await scene.createVm("web", CHECK);
  await scene.change("stop", "web");
  await scene.change("restart", "web");
  setHung(scene, true);
  await scene.pass(60_000);
  const { entries } = await scene.client(ExplainService).explainVm({ vm: "web" });
  const [stop, hang] = entries.filter(({ kind }) => kind === "exit").map(({ reasons }) => reasons.join());
  assert.match(stop ?? "", /had asked for its end/);
  assert.match(hang ?? "", /does not answer.*it was started again/);
});

scenario("a program has its boot timeout to pass for the first time", { nodes: 1 }, async (scene) => {
  await scene.createVm("web", { liveCommand: "exit 7", bootTimeout: { seconds: 90n } });
  await scene.pass(60_000);
  await scene.expectVm("web", { restarts: 0, liveness: { state: "starting" } });
  await scene.pass();
  assert.match((await scene.vm("web")).lastExit?.detail ?? "", /exit code 7; the check has never passed/);
});

const halts: Readonly<Record<string, (scene: Scene) => Promise<unknown>>> = {
  async "a pause"(scene) {
    await scene.change("pause", "web");
    await scene.pass(60_000);
    await scene.vms.resumeVm({ vm: "web" });
  },
  async "a full disk"(scene) {
    guestsOf(scene)[0]?.failDisk({ reason: "disk_full", disk: "root", message: "no space" });
    await scene.pass(60_000);
    guestsOf(scene)[0]?.repairDisk();
  },
  async "a frozen node"(scene) {
    scene.machine("node-1").pauseDaemon(60_000);
    await scene.pass(60_000);
  },
  async "a restart of the daemon"(scene) {
    scene.machine("node-1").killDaemon();
    await scene.pass(60_000);
    scene.machine("node-1").start();
  },
};

for (const [name, halt] of Object.entries(halts)) {
  scenario(`after ${name}, a guest has its whole timeout again, and no more`, { nodes: 1 }, async (scene) => {
    await scene.createVm("web", CHECK);
    setHung(scene, true);
    await scene.pass(29_000);
    await halt(scene);
    await scene.pass(28_000);
    assert.equal(scene.boots, 1);
    await scene.pass(30_000);
    assert.equal(scene.boots, 2);
  });
}

scenario("the check follows a guest that moves or is suspended", { nodes: 2, servers: 1 }, async (scene) => {
  await scene.createVm("web", { ...CHECK, liveTimeout: { seconds: 3n } });
  await scene.settle(scene.vms.migrateVm({ vm: "web" }));
  await scene.change("suspend", "web");
  await scene.change("resume", "web");
  assert.equal(scene.boots, 1);
  setHung(scene, true);
  await scene.pass();
  assert.equal(scene.boots, 2);
});

async function createGroup(scene: Scene, count: number): Promise<void> {
  await scene.client(GroupService).createGroup({ name: "web", spec: { vm: { image: "small", ...CHECK }, count } });
  await scene.pass(40_000);
  assert.equal(scene.boots, count);
}

for (const count of [1, 2]) {
  scenario(`one member of ${count} that hangs is restarted without a wait`, { nodes: 2, servers: 1 }, async (scene) => {
    await createGroup(scene, count);
    for (const guest of guestsOf(scene).slice(-1)) guest.isHung = true;
    await scene.pass(50_000);
    assert.equal(scene.boots, count + 1);
  });
}

scenario(
  "members that fail together are spared for a while, and then healed one at a time",
  { servers: 1 },
  async (scene) => {
    await createGroup(scene, 3);
    setHung(scene, true);
    await scene.pass(100_000);
    for (const name of await scene.vmNames())
      assert.match((await scene.vm(name)).warnings.join(), /held back: no member of group web passes/);
    setHung(scene, false);
    await scene.pass();
    assert.equal(scene.boots, 3);

    setHung(scene, true);
    await scene.until("three restarts", () => {
      assert.ok(guestsOf(scene).filter(({ state }) => state === "ready").length >= 2);
      return scene.boots === 6;
    });
  },
);

scenario("while a restart does not help, no second member is restarted", { nodes: 1 }, async (scene) => {
  await createGroup(scene, 3);
  scene.cluster.observers.add({ onHostEvent: () => setHung(scene, true) });
  setHung(scene, true);
  await scene.until("a restart", () => scene.boots === 4);
  await scene.pass(110_000);
  assert.equal(scene.boots, 4);
});

scenario("without the store, members that hang wait longer, but heal", { nodes: 1 }, async (scene) => {
  await createGroup(scene, 2);
  scene.cluster.network.cut(["node-1"], [STORE]);
  setHung(scene, true);
  await scene.pass(280_000);
  assert.equal(scene.boots, 2);
  await scene.until("both restarts", () => scene.boots === 4);
});

scenario("a release does not pass a version whose liveness check never passes", { nodes: 1 }, async (scene) => {
  const groups = scene.client(GroupService);
  await createGroup(scene, 2);
  const spec = { vm: { liveCommand: "false" }, canary: { seconds: 0n }, deadline: { seconds: 60n } };
  await groups.updateGroup({ name: "web", spec, resetFields: ["vm.livePort", "vm.livePath"] });
  await scene.pass(90_000);
  const { assigned } = await groups.getGroup({ name: "web" });
  assert.match(assigned?.versions[0]?.release?.message ?? "", /its liveness check fails/);
  assert.equal(assigned?.goodVersion, 1);
  assert.equal(scene.boots, 3);
});

for (const [outcome, waitMs] of [
  ["still hangs", 120_000],
  ["was restarted", 400_000],
] as const) {
  scenario(`an outage counts from a hang without a quorum, if the member ${outcome}`, async (scene) => {
    await scene.settle(
      scene.client(GroupService).createGroup({ name: "web", spec: { count: 1, vm: { image: "small", ...CHECK } } }),
    );
    await scene.pass();
    const restoreQuorum = loseQuorum(scene.cluster);
    await scene.pass(30_000);
    const hangMs = scene.cluster.clock.now();
    setHung(scene, true);
    await scene.pass(waitMs);
    restoreQuorum();
    await scene.pass(90_000);
    const { outages } = await scene.client(ExplainService).explainGroup({ name: "web" });
    const lateMs = outages.map(({ startTime }) => timestampMs(startTime ?? assert.fail()) - hangMs);
    // The next probe begins within 5 s, and may take 10 s.
    assert.ok(
      lateMs.length === 1 && lateMs.every((ms) => ms >= 0 && ms <= 16_000),
      `it is late by ${lateMs.join()} ms`,
    );
  });
}
