/** The logs of several VMs together. All guests write from one sequence of numbers, so the right result is known. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { type ReadPage, readTail, readToEnd } from "#view/log/log-pages.ts";
import { importRequests } from "../workload/object-operations.ts";
import { type Scene, scenario, WITH_COPY } from "./scene.ts";

const MEMBER = {
  network: { kind: { case: "private", value: { network: "inside" } } },
  labels: { app: "web" },
} as const;

function useLogs(scene: Scene, name: string, { project = "default", otherVmId = "" } = {}) {
  const lines: string[] = [];
  const pagesOf =
    (version = 0): ReadPage =>
    (page) =>
      scene.client(LogService).readLogs({ ...page, name, project, filter: { search: "line", version }, pageSize: 25 });

  async function write(durationMs = 5000): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 250) {
      for (const { host } of scene.machines) {
        for (const [vmId, { state }] of host.guests) {
          if (state !== "ready") continue;
          const line = `line ${lines.length}`;
          if (vmId !== otherVmId) lines.push(line);
          host.logFiles.write(vmId, `${line}\n`);
          await scene.pass(5);
        }
      }
      await scene.pass(250);
    }
  }

  async function read(version = 0): Promise<string[]> {
    const texts: string[] = [];
    await readToEnd(
      pagesOf(version),
      new Uint8Array(),
      (entries) => void texts.push(...entries.map(({ text }) => text)),
    );
    return texts;
  }

  /** The result grows. A call that fails is repeated with the same cursor. */
  async function follow(tail: number): Promise<string[]> {
    const last = await readTail(pagesOf(), tail);
    const texts = last.entries.map(({ text }) => text);
    void (async () => {
      for (let { cursor } = last; ; await scene.pass(500)) {
        const page = await pagesOf()({ cursor }).catch(() => ({ cursor, entries: [] }));
        texts.push(...page.entries.map(({ text }) => text));
        ({ cursor } = page);
      }
    })();
    return texts;
  }

  return { lines, write, read, follow, lastPage: () => pagesOf()({ fromEnd: true }) };
}

async function createService(scene: Scene) {
  await scene.client(NetworkService).createNetwork({ name: "inside" });
  const spec = { network: "inside", select: ["app=web"], ports: ["80"] };
  await scene.client(ServiceService).createService({ name: "web", spec });
  for (const { id } of scene.machines) await scene.createVm(`on-${id}`, MEMBER);
  const other = await scene.createVm("other", { ...MEMBER, labels: { app: "other" } });
  return useLogs(scene, "web", { otherVmId: other.id });
}

describe("the logs of a service", () => {
  scenario("are whole while VMs come, move and go, and daemons restart", async (scene) => {
    const { lines, write, read, follow } = await createService(scene);
    await write();
    const skipped = lines.length - 30;
    const followed = await follow(30);
    assert.deepEqual(followed, lines.slice(skipped));
    await scene.vms.createVm({ name: "new", spec: { image: "small", ...MEMBER } });
    await scene.vms.migrateVm({ vm: "on-node-2" });
    await write();
    for (const vm of ["on-node-2", "other"]) await scene.vms.deleteVm({ vm });
    for (const machine of scene.machines) {
      await write();
      machine.killDaemon();
      await write(1000);
      machine.start();
    }
    await scene.pass();
    assert.deepEqual(await read(), lines);
    // The lines of a node that was away come late.
    assert.deepEqual(followed.toSorted(), lines.slice(skipped).toSorted());
  });

  scenario("name a lost node, and have its lines when it is back, also if their VM was deleted", async (scene) => {
    const { lines, write, read, lastPage } = await createService(scene);
    await write();
    const lost = await scene.machineOf("on-node-3");
    lost.powerOff();
    await scene.pass(60_000);
    await write();
    await scene.change("delete", "on-node-3");
    const { silentNodeIds, entries } = await lastPage();
    assert.deepEqual([silentNodeIds, entries.at(-1)?.text], [[lost.id], lines.at(-1)]);
    lost.start();
    await scene.pass();
    assert.deepEqual([await read(), (await lastPage()).silentNodeIds], [lines, []]);
  });
});

scenario("the logs of a group are found by version and after its deletion, but not by its successor", async (scene) => {
  const groups = scene.client(GroupService);
  const group = { name: "web", spec: { vm: { image: "small" }, count: 2 } };
  await scene.settle(groups.createGroup(group));
  const { lines, write, read } = useLogs(scene, "web");
  await write();
  const ofFirst = [...lines];
  await groups.restartGroup({ name: "web" });
  await scene.until("the release", async () => (await scene.vmNames()).every((name) => name.startsWith("web-v2")));
  await write();
  assert.deepEqual([await read(1), await read(2)], [ofFirst, lines.slice(ofFirst.length)]);
  await scene.settle(groups.deleteGroup({ name: "web" }));
  assert.deepEqual(await read(), lines);
  await scene.settle(groups.createGroup(group));
  assert.deepEqual(await read(), []);
});

scenario("the logs of deleted members can be deleted on all nodes, also on one that was away", async (scene) => {
  const groups = scene.client(GroupService);
  await scene.settle(groups.createGroup({ name: "web", spec: { vm: { image: "small" }, count: 3 } }));
  const { lines, write, read } = useLogs(scene, "web");
  await write();
  const firstCount = lines.length;
  await groups.restartGroup({ name: "web" });
  await scene.until("the release", async () => (await scene.vmNames()).every((name) => name.startsWith("web-v2")));
  await write();
  const away = scene.machine("node-3");
  away.killDaemon();
  const deleteLogs = () => scene.client(LogService).deleteLogs({ name: "group/web" });
  await scene.pass(3000);
  const first = await deleteLogs();
  assert.deepEqual(first.silentNodeIds, [away.id]);
  away.start();
  await scene.pass();
  const second = await deleteLogs();
  assert.deepEqual([first.vmCount + second.vmCount, second.silentNodeIds], [3, []]);
  assert.deepEqual(await read(), lines.slice(firstCount));
});

describe("the logs of a VM", () => {
  scenario("reach a follower in order through moves, and up to the last line", async (scene) => {
    await scene.createVm("web");
    const { lines, write, follow } = useLogs(scene, "vm/web");
    const followed = await follow(0);
    for (const node of ["node-2", "node-3", "node-1"]) {
      await scene.vms.migrateVm({ vm: "web", node });
      await write(8000);
    }
    await scene.change("delete", "web");
    assert.deepEqual(followed, lines);
  });

  scenario("have no line twice after its deletion, although a second node had a copy", async (scene) => {
    await scene.createVm("db", WITH_COPY);
    const { lines, write, read } = useLogs(scene, "db");
    await write();
    await scene.change("delete", "db");
    assert.deepEqual(await read(), lines);
  });

  scenario("are hidden from other projects, and from a later project with the same name", async (scene) => {
    const project = "shop";
    const [projects, images] = [scene.client(ProjectService), scene.client(ImageService)];
    await projects.createProject({ name: project });
    await images.importImage(ReadableStream.from(importRequests("small", project)));
    await scene.settle(scene.vms.createVm({ project, name: "web", spec: { image: "small" } }));
    const { lines, write, read } = useLogs(scene, "web", { project });
    await write();
    await scene.settle(scene.vms.deleteVm({ project, vm: "web" }));
    assert.deepEqual(await read(), lines);
    await assert.rejects(useLogs(scene, "web").read(), { code: "OBJECT_NOT_FOUND" });
    await images.deleteImage({ project, name: "small" });
    await projects.deleteProject({ name: project });
    await scene.settle(projects.createProject({ name: project }));
    await assert.rejects(read(), { message: /has no group, job, service or VM web, and no logs/ });
  });
});
