/** Nodes supply the kernel of containers. Guests keep theirs until they boot, and the list of problems names them. */
import assert from "node:assert/strict";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import type { GuestRuntime } from "#model/runtime-version.ts";
import { importRequests } from "../workload/object-operations.ts";
import type { Hypervisor } from "./hardware.ts";
import { createNotifier } from "./notifier-steps.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const OLD: GuestRuntime = { kernel: "6.1.0-9-amd64", release: "0.3.0", build: "aaaa" };
const NEW: GuestRuntime = { ...OLD, kernel: "6.1.0-41-amd64" };
const PROBLEM_MS = 60_000;

async function importContainer(scene: Scene): Promise<void> {
  async function* requests() {
    yield* importRequests("app", "");
  }
  await scene.client(ImageService).importImage(requests());
}

async function createVm(scene: Scene, name: string, image: string): Promise<void> {
  await scene.settle(scene.vms.createVm({ name, spec: { image, memoryBytes: 2n ** 27n } }));
}

async function titles(scene: Scene): Promise<readonly string[]> {
  const { problems } = await scene.client(ProblemService).listProblems({ allProjects: true });
  return problems.map(({ title }) => title);
}

const upgraded: { guestRuntime: GuestRuntime } & Hypervisor = { guestRuntime: OLD };

scenario(
  "a newer kernel makes one problem and no message, until the containers have booted",
  { nodes: 1, hypervisors: [upgraded] },
  async (scene) => {
    const ops = await createNotifier(scene, "ops", {});
    await importContainer(scene);
    const web = await startWeb(scene, { count: 2 }, { image: "app" });
    await createVm(scene, "db", "app");
    await createVm(scene, "own-kernel", "small");
    const shown = async (vm: string) => (await scene.vms.getVm({ vm })).vm;
    assert.equal((await shown("db"))?.status?.machine?.runtime?.kernel, OLD.kernel);
    assert.equal((await shown("db"))?.olderKernel, undefined);

    upgraded.guestRuntime = NEW;
    const [machine = assert.fail()] = scene.machines;
    await machine.stopDaemon();
    machine.start();
    await scene.pass(3 * PROBLEM_MS);
    assert.deepEqual(await titles(scene), [
      "2 VMs and groups have an older kernel or runtime than their nodes: db, web",
    ]);
    assert.partialDeepStrictEqual((await shown("db"))?.olderKernel, { part: "kernel", offered: NEW, obstacle: "" });

    await scene.vms.updateVm({ vm: "db", spec: { programs: [{ name: "worker" }] } });
    await scene.settle(scene.vms.restartVm({ vm: "db", onlyChanged: true }));
    await scene.pass(PROBLEM_MS);
    await scene.settle(scene.vms.stopVm({ vm: "db", programs: ["worker"] }));
    assert.match((await shown("db"))?.olderKernel?.obstacle ?? "", /would also start program worker/);
    await scene.change("start", "db");

    await scene.settle(scene.vms.updateVm({ vm: "db", spec: { vcpus: 2 } }));
    assert.match((await shown("db"))?.olderKernel?.obstacle ?? "", /pending settings/);
    await web.groups.restartGroup({ name: "web" });
    await web.untilEnded();
    await scene.settle(scene.vms.restartVm({ vm: "db" }));
    await scene.pass(PROBLEM_MS);
    assert.equal((await shown("db"))?.status?.machine?.runtime?.kernel, NEW.kernel);
    assert.deepEqual([await titles(scene), ops.titles(), web.fewestServing], [[], [], 2]);
  },
);

scenario(
  "a guest takes its kernel along when it moves, and a node with an older one is no problem",
  { nodes: 2, servers: 1, hypervisors: [{ guestRuntime: NEW }, { guestRuntime: OLD }] },
  async (scene) => {
    const [newer = assert.fail(), older = assert.fail()] = scene.machines;
    await importContainer(scene);
    await scene.settle(scene.nodes.cordonNode({ node: older.id }));
    await createVm(scene, "db", "app");
    await scene.settle(scene.nodes.uncordonNode({ node: older.id }));
    async function moveTo(node: string) {
      await scene.settle(scene.vms.migrateVm({ vm: "db", node }));
      const { status, olderKernel } = (await scene.vms.getVm({ vm: "db" })).vm ?? {};
      return [status?.nodeId, status?.machine?.runtime?.kernel, olderKernel?.part];
    }
    assert.deepEqual(await moveTo(older.id), [older.id, NEW.kernel, undefined]);
    await scene.settle(scene.vms.restartVm({ vm: "db" }));
    assert.deepEqual(await moveTo(newer.id), [newer.id, OLD.kernel, "kernel"]);
  },
);
