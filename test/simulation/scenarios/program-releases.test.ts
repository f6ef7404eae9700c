/** One program of a VM is replaced, restarted or stopped while the others run on. */
import assert from "node:assert/strict";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { importRequests } from "../workload/object-operations.ts";
import { filesIn, table } from "./apply-steps.ts";
import { addTarget } from "./backup-steps.ts";
import { onProgramStart, startShop } from "./program-steps.ts";
import { failWorker } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";
import { setPassword } from "./secret-steps.ts";

const ONE = { nodes: 1 };
const TWO = { nodes: 2 };
const PROVING_MS = 30_000;

async function explained(scene: Scene): Promise<string> {
  const { entries } = await scene.client(ExplainService).explainVm({ vm: "shop" });
  return entries.map(({ message }) => message).join("\n");
}

scenario("a variable, a command and a secret touch only the programs that have them", ONE, async (scene) => {
  await setPassword(scene, "create", "first");
  const shop = await startShop(scene, { secrets: { "nginx:PASSWORD": "password" } });
  await scene.settle(shop.release({ environment: ["worker:QUEUE=mail"] }));
  assert.deepEqual(shop.renewed(), ["worker"]);
  await scene.settle(shop.release({ command: ["serve"] }));
  assert.deepEqual(shop.renewed(), ["main"]);
  await setPassword(scene, "update", "second");
  await scene.settle(scene.vms.restartVm({ vm: "shop", onlyChanged: true }));
  assert.deepEqual(shop.renewed(), ["nginx"]);
  assert.equal(new TextDecoder().decode(shop.guest().request.secrets?.["nginx:PASSWORD"]), "second");
  await scene.settle(shop.release({ programs: [{ name: "cron" }] }, ["worker"]));
  assert.deepEqual([shop.renewed(), [...shop.guest().programs.keys()]], [["cron"], ["main", "cron", "nginx"]]);
  assert.equal(scene.boots, 1);
  assert.match(await explained(scene), /started program cron, and stopped program worker/);

  await scene.settle(shop.release({ vcpus: 2 }));
  assert.equal(scene.boots, 2);
});

scenario("every node holds requests until the new web server listens, but not for a worker", TWO, async (scene) => {
  const shop = await startShop(scene);
  const seen = new Set<string>();
  const watch = async (durationMs: number): Promise<readonly string[]> => {
    seen.clear();
    for (let passedMs = 0; passedMs < durationMs; passedMs += 20) {
      for (const each of shop.routes()) seen.add(each);
      await scene.pass(20);
    }
    return [...seen];
  };
  shop.program("worker").isListening = false;
  onProgramStart(scene, (program) => {
    program.isListening = false;
    if (program.name === "main") assert.deepEqual(shop.routes(), ["holds", "holds"], "when the old process ends");
  });
  await scene.vms.restartVm({ vm: "shop", programs: ["worker"] });
  assert.deepEqual([await watch(3000), shop.renewed()], [["passes"], ["worker"]]);

  await scene.vms.restartVm({ vm: "shop", programs: ["main"] });
  assert.deepEqual([await watch(4000), shop.renewed()], [["passes", "holds"], ["main"]]);
  await scene.expectVm("shop", { state: "running", programsWaiting: "it waits for program main" });
  await assert.rejects(scene.vms.suspendVm({ vm: "shop" }), /its programs are restarting/);
  shop.program("main").isListening = true;
  assert.deepEqual(await watch(1000), ["holds", "passes"]);
  assert.deepEqual(shop.routes(), ["passes", "passes"]);
});

scenario("a bad version goes back without a boot, while its requests wait", ONE, async (scene) => {
  const shop = await startShop(scene, { programs: [{ name: "worker" }] });
  const first = shop.images();
  const bad = await shop.build();
  onProgramStart(scene, (program) => {
    if (shop.images().main === bad) Object.assign(program, { state: "waiting", isListening: false });
  });
  await shop.release({ image: "app" });
  await scene.pass(3000);
  assert.deepEqual([shop.renewed(), shop.routes()], [["main", "worker"], ["holds"]]);
  await scene.settle(failWorker(scene, "shop", 3));
  await scene.expectVm("shop", { state: "running", release: { state: "undone" }, pending: { fields: ["image"] } });
  assert.deepEqual([shop.renewed(), shop.images(), shop.routes()], [["main", "worker"], first, ["passes"]]);
  assert.equal(scene.boots, 1);
});

scenario("a version whose root cannot be made goes back before any process ends", ONE, async (scene) => {
  const shop = await startShop(scene);
  scene.quirks.refusesPlan = ({ spec }) => spec.environment.length > 0;
  await scene.settle(shop.release({ environment: ["MODE=new"] }));
  await scene.expectVm("shop", { state: "running", release: { state: "undone" }, programsWaiting: "" });
  assert.match((await scene.vm("shop")).warnings.join(), /a root cannot be made/);
  assert.deepEqual([scene.boots, shop.routes()], [1, ["passes"]]);
  assert.deepEqual(shop.renewed(), []);
});

scenario(
  "after many releases, a guest moves, suspends, is restored, fails over and boots with the same images",
  async (scene) => {
    const backups = await addTarget(scene);
    const shop = await startShop(scene, { programs: [{ name: "worker" }], diskCopies: 2 }, 2);
    const { root } = shop.images();
    let main = root;
    for (let count = 0; count < 3; count++) {
      main = await shop.build();
      await shop.release({ image: "app" });
      await scene.pass(PROVING_MS);
      assert.deepEqual([shop.renewed(), shop.images()], [["main", "worker"], { main, root }]);
    }
    const first = await scene.machineOf("shop");
    await scene.settle(scene.vms.migrateVm({ vm: "shop" }));
    const second = await scene.machineOf("shop");
    assert.notEqual(second, first);
    await scene.change("suspend", "shop");
    await scene.change("resume", "shop");
    assert.deepEqual([scene.boots, shop.images()], [1, { main, root }]);

    await backups.make("shop");
    const network = { kind: { case: "none", value: {} } } as const;
    const restore = await backups.api.restoreBackup({ backup: { name: "shop" }, name: "restored", network });
    assert.equal(await backups.result(restore), "succeeded");
    await scene.pass();
    const restored = await scene.vm("restored");
    assert.deepEqual(shop.images(scene.machine(restored.nodeId).host.guests.get(restored.id)?.request), { main, root });

    await scene.until("a complete copy", async () => (await scene.vm("shop")).diskCopy?.state === "complete");
    second.powerOff();
    await scene.until("the failover", () =>
      scene.machines.some(({ host }) => host.guests.get(shop.id)?.state === "ready"),
    );
    assert.deepEqual(shop.images(), { main, root });
  },
);

scenario("a VM comes back from the trash on the root disk that it had before its release", ONE, async (scene) => {
  const shop = await startShop(scene, { programs: [{ name: "worker" }] });
  const { root } = shop.images();
  const main = await shop.build();
  await scene.settle(shop.release({ image: "app" }));
  await scene.change("delete", "shop");
  await scene.settle(scene.client(TrashService).restoreFromTrash({ item: shop.id }));
  await scene.change("start", "shop");
  await scene.expectVm("shop", { state: "running" });
  assert.deepEqual(shop.images(), { main, root });
});

for (const moment of ["prepares", "has started the programs"] as const) {
  scenario(`a release goes on when its daemon is killed while the guest ${moment}`, ONE, async (scene) => {
    const shop = await startShop(scene);
    const machine = await scene.machineOf("shop");
    let isKilled = false;
    function kill(): boolean {
      if (!isKilled) scene.cluster.scheduler.after(0, () => machine.killDaemon());
      isKilled = true;
      return false;
    }
    if (moment === "prepares") scene.quirks.refusesPlan = kill;
    const started: string[] = [];
    onProgramStart(scene, ({ name }) => void (started.push(name), kill()));
    await shop.release({ environment: ["MODE=new"] });
    await scene.until("the end of the daemon", () => machine.daemon === undefined);
    machine.start();
    await scene.pass(2 * PROVING_MS);
    await scene.expectVm("shop", { state: "running", programRestart: { state: "ready" }, programsWaiting: "" });
    assert.deepEqual([started, scene.boots, shop.routes()], [["main"], 1, ["passes"]]);
    assert.equal((await scene.vm("shop")).release, undefined);
  });
}

scenario("a node follows other requests while a restarted program keeps failing", ONE, async (scene) => {
  const shop = await startShop(scene);
  shop.program("worker").isListening = false;
  onProgramStart(scene, (program) => Object.assign(program, { state: "waiting", isListening: false }));
  await scene.settle(scene.vms.restartVm({ vm: "shop", programs: ["worker"] }));
  await scene.change("start", "shop");
  const { generation, observedGeneration, programsWaiting } = await scene.vm("shop");
  assert.deepEqual([observedGeneration, programsWaiting], [generation, "it waits for program worker"]);
});

scenario("a stopped program stays so after a crash, until a start", ONE, async (scene) => {
  const shop = await startShop(scene);
  const stop = (...programs: string[]) => scene.settle(scene.vms.stopVm({ vm: "shop", programs }));
  await assert.rejects(stop("wroker"), { message: /has no program "wroker"/, hint: "It has main, nginx, worker." });
  await stop("worker");
  assert.deepEqual([shop.renewed(), shop.program("worker").state, shop.routes()], [[], "stopped", ["passes"]]);
  await assert.rejects(stop("main", "nginx"), /no program would be left/);
  await scene.settle(scene.endGuest("shop", "panic"));
  await scene.expectVm("shop", { state: "running", stoppedPrograms: ["worker"] });
  assert.deepEqual(shop.renewed(), ["main", "nginx"]);
  await scene.change("start", "shop");
  assert.deepEqual([shop.renewed(), scene.boots, (await scene.vm("shop")).stoppedPrograms], [["worker"], 2, []]);

  await scene.change("stop", "shop");
  await scene.settle(scene.vms.startVm({ vm: "shop", programs: ["nginx"] }));
  assert.deepEqual(shop.renewed(), ["nginx"]);
});

scenario("an image with a kernel of its own needs a boot, and its programs stop only together", ONE, async (scene) => {
  // The boot gives the VM a new root disk, so it must have written nothing to the old one.
  scene.quirks.idleGuests = true;
  const shop = await startShop(scene);
  await scene.client(ImageService).importImage(ReadableStream.from(importRequests("app", "default", 2, true)));
  await scene.settle(shop.release({ image: "app" }));
  assert.equal(scene.boots, 2);
  await assert.rejects(scene.vms.stopVm({ vm: "shop", programs: ["worker"] }), /has a kernel of its own/);
});

scenario("the plan of an apply says whether the VM boots", ONE, async (scene) => {
  await scene.importImage("app");
  const { apply, call } = filesIn(scene);
  const file = (command: string, vcpus = 1) =>
    `${table("vm", "shop", { image: "app", vcpus })}programs.worker = { command = ["${command}"] }\n`;
  const notesOf = async (text: string) => (await call("diff", text)).changes.flatMap(({ notes }) => notes);
  await apply(file("work"));
  assert.deepEqual(await notesOf(file("rest")), ["it restarts program worker, without a boot"]);
  await apply(file("rest"));
  assert.equal(scene.boots, 1);
  assert.match((await notesOf(file("work", 2))).join(), /^it boots with all its programs, because ".*" changes$/);

  scene.quirks.olderGuests = true;
  await scene.change("restart", "shop");
  assert.match((await notesOf(file("work"))).join(), /because its guest has started before the upgrade/);
  await apply(file("work"));
  assert.equal(scene.boots, 3);
});
