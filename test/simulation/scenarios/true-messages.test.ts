/** Nothing that is down is silent, and nothing that is normal sends a message. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { describeRestart } from "#model/vm/crash-loop.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { SIGNING_KEY } from "#test/support/receivers.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { ailingGuests } from "../world/programs.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { MINUTE_MS } from "./backup-steps.ts";
import { createNotifier } from "./notifier-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
const HUGE = { image: "small", vcpus: 64 };
const START_MS = 45_000;

const FRONT =
  table("network", "shop") +
  table("service", "web", { network: "shop", select: "app=web", port: 80, check: "http:/healthz" }) +
  table("rule", "web", { network: "shop", to: "app=web" }) +
  table("route", "shop", { host: "shop.test", service: "web" });

/** Returns a file whose program is behind a route. */
function shop(kind: string, build: number, settings: object = {}): string {
  const own = { network: "shop", command_line: `program=good build=${build}`, ...settings };
  return `${FRONT}${table(kind, "web", own)}labels = { app = "web" }\n`;
}

const guestsOf = (scene: Scene): SimulatedGuest[] => scene.machines.flatMap(({ host }) => [...host.guests.values()]);

function forEachNewGuest(scene: Scene, act: (guest: SimulatedGuest) => void): void {
  const known = new WeakSet(guestsOf(scene));
  scene.cluster.observers.add({
    onStoreChanged() {
      for (const guest of guestsOf(scene).filter((each) => !known.has(each))) {
        known.add(guest);
        act(guest);
      }
    },
  });
}

/** From now on, the program of each new guest fails its checks for `START_MS`. */
function startSlowly(scene: Scene): void {
  runPrograms(scene.cluster);
  forEachNewGuest(scene, (guest) => {
    ailingGuests.add(guest);
    scene.cluster.scheduler.after(START_MS, () => void ailingGuests.delete(guest));
  });
}

async function list(scene: Scene, request: { subject?: string; withEnded?: boolean } = {}) {
  return (await scene.client(ProblemService).listProblems({ allProjects: true, ...request })).problems;
}

const VOLUME = table("volume", "data", { size: "1MiB", copies: 1 });
for (const [kind, what, settings, more] of [
  ["vm", "a VM with a volume", { volumes: ["data"] }, VOLUME],
  ["group", "a group without a surge", { surge: 0, canary: "0s" }, ""],
] as const) {
  scenario(`the slow start and the release of ${what} send nothing, but its failure does`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    startSlowly(scene);
    for (const build of [1, 2]) await filesIn(scene).apply(more + shop(kind, build, settings));
    assert.deepEqual(await list(scene, { withEnded: true }), []);

    for (const guest of guestsOf(scene)) ailingGuests.add(guest);
    await scene.until("a message", () => ops.notices().length > 0, { limitMs: 40_000 });
  });
}

scenario("the slow start and the release of what has a published port send nothing", ALONE, async (scene) => {
  const ops = await createNotifier(scene);
  startSlowly(scene);
  const published = { network: "shop", select: "group=web", port: "8081:80", publish: "0.0.0.0:8081", check: "tcp" };
  for (const build of [1, 2]) {
    const common = { network: "shop", command_line: `program=good build=${build}` };
    await filesIn(scene).apply(
      table("network", "shop") +
        table("service", "web", published) +
        table("group", "web", { ...common, surge: 0, canary: "0s" }) +
        VOLUME +
        table("vm", "db", { ...common, volumes: ["data"], publish: ["0.0.0.0:5432:5432"] }),
    );
  }
  assert.deepEqual(await list(scene, { withEnded: true }), []);

  for (const guest of guestsOf(scene)) ailingGuests.add(guest);
  await scene.until("a message", () => ops.notices().length > 0, { limitMs: 40_000 });
});

for (const [kind, settings] of [
  ["vm", { restart: "always" }],
  ["group", { canary: "15s" }],
] as const) {
  const file = (build: number): string => table(kind, "app", { ...settings, command_line: `build=${build}` });
  const crashWhile = (scene: Scene, isBroken: (guest: SimulatedGuest) => boolean): void =>
    forEachNewGuest(scene, (guest) =>
      scene.cluster.scheduler.after(
        3000,
        () => guest.state === "ready" && isBroken(guest) && guest.end("program_failed"),
      ),
    );

  scenario(`a new ${kind} that fails until its database is ready sends nothing`, ALONE, async (scene) => {
    let failuresLeft = 4;
    crashWhile(scene, () => failuresLeft-- > 0);
    await filesIn(scene).apply(file(1));
    await scene.pass();
    assert.deepEqual(await list(scene, { withEnded: true }), []);
  });

  scenario(`a ${kind} that waits for its database after a power cut is in no crash loop`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    await filesIn(scene).apply(file(1));
    let failuresLeft = 4;
    crashWhile(scene, () => failuresLeft-- > 0);
    for (const machine of scene.machines) machine.powerOff();
    await scene.pass();
    for (const machine of scene.machines) machine.start();
    await scene.pass(MINUTE_MS);
    assert.deepEqual(ops.notices(), ["+cluster_down"]);

    guestsOf(scene)[0]?.end("program_failed");
    await scene.pass();
    assert.deepEqual(ops.notices(), ["+cluster_down", "+crash_loop"]);
  });

  scenario(`a new ${kind} that never works is one message`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    crashWhile(scene, () => true);
    const { begin, ended } = filesIn(scene);
    await scene.settle(ended(await begin(file(1))));
    await scene.pass();
    assert.deepEqual(ops.notices(), ["+apply_failed"]);
  });

  scenario(`a ${kind} that also fails with its earlier settings is not hidden by the apply`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    const { apply, begin, ended } = filesIn(scene);
    await apply(file(1));
    crashWhile(scene, () => true);
    await ended(await begin(file(2)));
    for (const guest of guestsOf(scene)) if (guest.state === "ready") guest.end("program_failed");
    await scene.pass(MINUTE_MS);
    assert.deepEqual(ops.notices(), ["+apply_failed", "+crash_loop"]);
  });

  scenario(`a ${kind} that its node's disk has halted says so`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    await filesIn(scene).apply(file(1));
    const [guest = assert.fail()] = guestsOf(scene);
    const { host } = scene.machine("node-1");
    host.setDrive("full");
    await scene.pass(1500);
    guest.failDisk({ reason: "disk_full", disk: "root", message: "No space left on device" });
    await scene.pass(MINUTE_MS);
    assert.match((await list(scene)).map(({ reason }) => reason).join(), /No space left on device.* is halted/);
    host.setDrive("well");
    await scene.pass(30_000);
    assert.deepEqual(ops.notices(), ["+drive_failed", "-drive_failed"]);
  });

  scenario(`a ${kind} whose preparation never ends is a problem`, ALONE, async (scene) => {
    const ops = await createNotifier(scene);
    await filesIn(scene).apply(file(1));
    scene.quirks.beforeLaunch = new Promise(() => {});
    await scene.vms.restartVm({ vm: (await scene.vmNames())[0] ?? assert.fail() });
    await scene.pass(4 * MINUTE_MS);
    assert.deepEqual(ops.notices(), []);
    await scene.until("a message", () => ops.notices().includes("+down"), { stepMs: 5000, limitMs: 7 * MINUTE_MS });
  });
}

scenario(
  "a VM that fails after it has returned to its earlier settings is a problem of its own",
  ALONE,
  async (scene) => {
    const ops = await createNotifier(scene);
    runPrograms(scene.cluster);
    await scene.createVm("app");
    await scene.pass();
    const update = { spec: { commandLine: "program=crashes" }, updateMask: { paths: ["command_line"] } };
    await scene.vms.updateVm({ vm: "app", ...update });
    await scene.vms.restartVm({ vm: "app" });
    await scene.pass(MINUTE_MS);
    for (let crashes = 0; crashes < 3; crashes++) {
      await scene.until("the guest", () => guestsOf(scene)[0]?.state === "ready");
      await scene.endGuest("app", "panic");
    }
    await scene.pass();
    assert.deepEqual(ops.notices(), ["+release_failed", "+crash_loop"]);
  },
);

scenario("applies that fail one after the other are not resolved until one succeeds", ALONE, async (scene) => {
  const [ops, hook] = [
    await createNotifier(scene),
    await createNotifier(scene, "hook", { format: "webhook", signingKey: SIGNING_KEY }),
  ];
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const file = (program: string): string => table("group", "app", { command_line: program, canary: "15s" });
  await apply(file("program=good"));
  for (const build of [2, 3, 4]) await scene.settle(ended(await begin(file(`program=crashes build=${build}`))));
  assert.deepEqual(ops.notices(), Array(3).fill("+apply_failed"));
  await scene.settle(apply(file("program=good")));
  assert.deepEqual(ops.notices().slice(3), ["-apply_failed"]);
  assert.deepEqual(hook.notices().slice(3), Array(3).fill("-apply_failed"));
});

scenario("a run of a job that finds no node is a problem long before its time limit", ALONE, async (scene) => {
  const ops = await createNotifier(scene);
  await filesIn(scene).apply(table("job", "report", { schedule: "* * * * *", vcpus: HUGE.vcpus }));
  await scene.pass(6.5 * MINUTE_MS);
  assert.deepEqual(ops.titles(), ["Job report waits for a node"]);
});

scenario("a restart sends nothing, unless the program has not come back after five minutes", ALONE, async (scene) => {
  const ops = await createNotifier(scene);
  runPrograms(scene.cluster);
  await filesIn(scene).apply(shop("vm", 1));
  forEachNewGuest(scene, (guest) => void ailingGuests.add(guest));
  await scene.vms.restartVm({ vm: "web" });
  await scene.pass(4.5 * MINUTE_MS);
  assert.deepEqual(ops.titles(), []);
  await scene.pass(MINUTE_MS);
  assert.deepEqual(ops.titles(), ["Route shop has no backend"]);
});

scenario("a group that is scaled to zero and back sends nothing", ALONE, async (scene) => {
  startSlowly(scene);
  await filesIn(scene).apply(shop("group", 1));
  for (const count of [0, 1]) {
    await scene.client(GroupService).scaleGroup({ name: "web", count });
    await scene.pass(75_000);
  }
  assert.deepEqual(await list(scene, { withEnded: true }), []);
});

scenario("a program that fails once while its guest boots is no problem", ALONE, async (scene) => {
  const failure = "worker ended with exit code 1";
  forEachNewGuest(scene, (guest) => guest.notify({ message: describeRestart(failure), failure }));
  assert.deepEqual((await scene.createVm("app")).warnings, [describeRestart(failure)]);
  await scene.pass(MINUTE_MS);
  assert.deepEqual(await list(scene, { withEnded: true }), []);
});

scenario("an apply that another one replaces has not failed", ALONE, async (scene) => {
  startSlowly(scene);
  const { begin, apply } = filesIn(scene);
  await begin(shop("group", 1));
  await apply(shop("group", 2));
  assert.deepEqual(await list(scene, { withEnded: true }), []);
});

for (const [kind, settings] of [
  ["vm", { restart: "always" }],
  ["group", { canary: "30s" }],
] as const) {
  scenario(`a ${kind} whose worker ends on purpose is released, and sends nothing`, ALONE, async (scene) => {
    let runMs = 15_000;
    forEachNewGuest(scene, (guest) =>
      scene.cluster.scheduler.after(runMs, () => guest.state === "ready" && guest.end("completed")),
    );
    for (const build of [1, 2])
      await filesIn(scene).apply(table(kind, "worker", { ...settings, command_line: `build=${build}` }));
    const { boots } = scene;
    await scene.pass(100_000);
    assert.ok(scene.boots - boots >= 6, "it starts again without a pause");
    assert.deepEqual(await list(scene, { withEnded: true }), []);

    runMs = 1000;
    await scene.pass(40_000);
    assert.match(
      (await list(scene)).map(({ reason }) => reason).join(),
      /ended \d times in 5m: the program has completed/,
    );
  });
}

for (const [nodes, downMs] of [
  [1, 15_000],
  [3, 6 * MINUTE_MS],
] as const) {
  scenario(
    `after a power cut of ${downMs / 1000} s, ${nodes} nodes say once for how long`,
    { nodes },
    async (scene) => {
      const [ops, own] = [await createNotifier(scene), await createNotifier(scene, "own", {})];
      startSlowly(scene);
      await filesIn(scene).apply(shop("group", 1));
      if (nodes > 1) await scene.createCopiedVm();
      const { clock } = scene.cluster;
      const cutMs = clock.now();
      for (const machine of scene.machines) machine.powerOff();
      await scene.pass(downMs);
      for (const machine of scene.machines) {
        machine.start();
        await scene.pass(machine === scene.machines[1] ? 40_000 : 1000);
      }
      await scene.pass(5 * MINUTE_MS + 20_000);

      assert.deepEqual([ops.notices(), own.notices()], [["+cluster_down"], ["+cluster_down"]]);
      const [problem = assert.fail(), ...more] = await list(scene, { withEnded: true });
      assert.deepEqual(more, []);
      assert.match(problem.title, downMs < MINUTE_MS ? /^The cluster was down for up to (1m)?\d+s$/ : /up to [67]m/);
      const [startMs, endMs] = [timeFromMessage(problem.startTime), timeFromMessage(problem.endTime)];
      assert.ok(startMs <= cutMs && startMs >= cutMs - MINUTE_MS, `${cutMs - startMs} ms early`);
      assert.ok(endMs >= cutMs + downMs && endMs < cutMs + downMs + 20_000, `${endMs - cutMs - downMs} ms late`);
    },
  );
}

scenario("power cuts of one node after the other, and a restart of all daemons, are no downtime", async (scene) => {
  await scene.createVm("a");
  for (const machine of scene.machines) {
    machine.powerOff();
    await scene.pass(1000);
    machine.start();
    await scene.pass();
  }
  for (const machine of scene.machines) machine.killDaemon();
  await scene.pass(5000);
  for (const machine of scene.machines) machine.start();
  await scene.pass(MINUTE_MS);
  assert.ok((await list(scene, { withEnded: true })).every(({ kind }) => kind !== "cluster_down"));
});

scenario("a group that stops serving after a failover is not hidden by the lost node", async (scene) => {
  const ops = await createNotifier(scene);
  runPrograms(scene.cluster);
  await filesIn(scene).apply(shop("group", 1, { count: 2 }));
  (await scene.machineOf((await scene.vmNames())[0] ?? assert.fail())).powerOff();
  await scene.pass(30_000);
  for (const guest of guestsOf(scene)) ailingGuests.add(guest);
  await scene.pass(MINUTE_MS);
  assert.deepEqual(ops.notices(), ["+node_down"], "its database may still be on the way");
  await scene.pass(1.5 * MINUTE_MS);
  assert.deepEqual(ops.titles().slice(1), ["No member of group web serves"]);
});

scenario("the one message about a lost node says that a replacement finds no room", async (scene) => {
  const ops = await createNotifier(scene);
  for (const { id } of scene.machines.slice(0, 2)) await scene.nodes.cordonNode({ node: id });
  await filesIn(scene).apply(table("group", "web"));
  scene.machines[2]?.powerOff();
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual(ops.notices(), ["+node_down"]);
  assert.match(ops.messages()[0]?.message.notices[0]?.problem?.response ?? "", /1 VM finds no other node: web-/);
});

scenario("a drained node may reboot, but is a problem if it stays away", async (scene) => {
  const ops = await createNotifier(scene);
  const { first } = await scene.createCopiedVm();
  await scene.settle(scene.nodes.drainNode({ node: first.id }));
  await first.stopDaemon();
  first.powerOff();
  await scene.pass(4 * MINUTE_MS);
  assert.deepEqual(ops.notices(), []);
  await scene.pass(2.5 * MINUTE_MS);
  assert.deepEqual(ops.notices(), ["+node_down"]);
});

scenario("VMs that find no node are one message, and each can be looked up and silenced", ALONE, async (scene) => {
  const ops = await createNotifier(scene);
  for (let index = 0; index < 20; index++) {
    await scene.vms.createVm({ name: `vm-${index}`, spec: HUGE });
    await scene.pass(1000);
  }
  await scene.pass();
  assert.deepEqual(ops.notices(), ["+down"]);
  await scene.client(ProblemService).createSilence({ target: "vm/vm-7", reason: "known", duration: { seconds: 600n } });
  assert.partialDeepStrictEqual(await list(scene, { subject: "vm/vm-7" }), [
    { title: "VM vm-7 waits for a node", silence: { reason: "known" } },
  ]);
  assert.deepEqual(
    (await list(scene)).map(({ title, silence }) => [title, silence]),
    [["20 VMs wait for a node: vm-0, vm-1, vm-10 and 17 more", undefined]],
  );
  for (const vm of await scene.vmNames()) await scene.vms.deleteVm({ vm });
  await scene.pass();
  assert.deepEqual(ops.notices(), ["+down", "-down"]);
});

scenario("a flood of one project's problems does not delay the message about a dead daemon", async (scene) => {
  const ops = await createNotifier(scene);
  const network = table("network", "shop");
  const services = Array.from({ length: 250 }, (_, index) =>
    table("rule", `r${index}`, { network: "shop", to: `app=a${index}` }),
  );
  await filesIn(scene).apply(network + services.join(""));
  await scene.until("ten messages", () => ops.messages().length > 10, { stepMs: 1000 });
  scene.otherThan(scene.machine(scene.cluster.view().leader(CONTROL_ROLE)?.nodeId)).killDaemon();
  await scene.until("its message", () => ops.notices().includes("+daemon_silent"), { limitMs: 40_000 });
  assert.equal(ops.messages().at(-1)?.message.notices.length, 1);
  assert.ok(ops.notices().length < services.length);
});

scenario(
  "a VM that finds no node, and is stopped and started seven times, makes four messages",
  ALONE,
  async (scene) => {
    const ops = await createNotifier(scene);
    await scene.settle(scene.vms.createVm({ name: "huge", spec: HUGE }));
    for (let round = 0; round < 7; round++) {
      await scene.vms.stopVm({ vm: "huge" });
      await scene.pass(round % 2 === 0 ? 5000 : 12_000);
      await scene.settle(scene.vms.startVm({ vm: "huge" }));
    }
    await scene.vms.stopVm({ vm: "huge" });
    await scene.pass(150_000);
    assert.deepEqual(ops.notices(), ["+down", "-down", "+down", "-down"]);
  },
);
