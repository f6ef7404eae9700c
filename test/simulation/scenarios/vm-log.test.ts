/** The log belongs to the VM. Its guest writes numbered lines, wherever it runs. */
import assert from "node:assert/strict";
import { describe, mock } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { NodeLossPolicy, type ReadVmLogResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { type Scene, scenario, WITH_COPY } from "./scene.ts";

const textOf = ({ data, missingNodeId }: ReadVmLogResponse): string =>
  missingNodeId === "" ? Buffer.from(data).toString() : `<${missingNodeId}>`;

async function createWriter(scene: Scene, settings: Spec = {}) {
  const { id, nodeId } = await scene.createVm("web", settings);
  const lines: string[] = [];

  /** The guest writes only during this time. */
  async function write(durationMs = 8000): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += 100) {
      for (const { host } of scene.machines) {
        if (host.guests.get(id)?.state !== "ready") continue;
        const line = `${lines.length}\n`;
        lines.push(line);
        host.logFiles.write(id, line);
      }
      await scene.pass(100);
    }
  }

  await write(12_000);
  return { first: scene.machine(nodeId), lines, write };
}

async function read(scene: Scene, tail: { tailLines?: number } = {}): Promise<string> {
  return (await Array.fromAsync(scene.vms.readVmLog({ vm: "web", ...tail }), textOf)).join("");
}

/** The result returns what has arrived so far. */
function follow(scene: Scene, tail: { tailLines?: number } = {}): () => string {
  let text = "";
  const chunks = scene.vms.readVmLog({ vm: "web", follow: true, ...tail });
  void Array.fromAsync(chunks, (chunk) => (text += textOf(chunk)));
  return () => text;
}

async function logHolders({ machines }: Scene): Promise<readonly string[]> {
  const held = await Promise.all(machines.map(({ host }) => host.logFiles.vmIds()));
  return machines.filter((_, index) => held[index]?.length !== 0).map(({ id }) => id);
}

describe("the log of a VM", () => {
  scenario("is whole after several migrations and a move back, also for those who follow it", async (scene) => {
    const { lines, write } = await createWriter(scene);
    const whole = follow(scene);
    const fresh = follow(scene, { tailLines: 0 });
    const before = lines.length;
    await scene.pass(100);
    for (const node of ["node-2", "node-3", "node-1"]) {
      await scene.vms.migrateVm({ vm: "web", node });
      await write();
      await scene.expectVm("web", { nodeId: node });
      assert.equal(await read(scene), lines.join(""));
      assert.equal(await read(scene, { tailLines: 100 }), lines.slice(-100).join(""));
    }
    await scene.pass(2000);
    assert.equal(whole(), lines.join(""));
    assert.equal(fresh(), lines.slice(before).join(""));
    assert.deepEqual(await logHolders(scene), ["node-1"]);
  });

  scenario("has left a drained node when the VM has, even if the VM is stopped there", async (scene) => {
    const { first, lines, write } = await createWriter(scene);
    await scene.change("stop", "web");
    await scene.nodes.drainNode({ node: first.id });
    await scene.until("the move", async () => (await scene.machineOf("web")) !== first, { stepMs: 1 });
    first.powerOff();
    await scene.pass(30_000);
    await scene.vms.startVm({ vm: "web" });
    await write();
    assert.equal(await read(scene), lines.join(""));
  });

  scenario("keeps a drain waiting for as long as the next node cannot store it", async (scene) => {
    const { first, lines } = await createWriter(scene);
    await scene.change("stop", "web");
    const refusals = scene.machines
      .filter((machine) => machine !== first)
      .map(({ host }) =>
        mock.method(host.logFiles, "append", () => Promise.reject(new BlixardError("DISK_FULL", "full"))),
      );
    await scene.nodes.drainNode({ node: first.id });
    await scene.pass(90_000);
    const obstacles = async () =>
      (await scene.nodes.getDrain({ node: first.id })).switchOff?.obstacles.map(({ reason }) => reason);
    assert.deepEqual(await obstacles(), ["log_copy"]);
    for (const refusal of refusals) refusal.mock.restore();
    await scene.until("the hand-over", async () => (await obstacles())?.length === 0);
    first.powerOff();
    await scene.pass(30_000);
    assert.equal(await read(scene), lines.join(""));
  });

  scenario("says which part is on a lost node, and has that part when the node is back", async (scene) => {
    const { first, lines, write } = await createWriter(scene);
    const before = lines.length;
    first.powerOff();
    await write(60_000);
    assert.equal(await read(scene), `<${first.id}>${lines.slice(before).join("")}`);
    assert.equal(
      await read(scene, { tailLines: 3 }),
      lines.slice(-3).join(""),
      "a tail that lacks nothing says nothing",
    );
    first.start();
    await write(15_000);
    assert.equal(await read(scene), lines.join(""));
    assert.deepEqual(await logHolders(scene), [(await scene.vm("web")).nodeId]);
  });

  scenario("lacks only its last second after a failover to a disk copy", async (scene) => {
    const { first, lines, write } = await createWriter(scene, WITH_COPY);
    const before = lines.length;
    first.powerOff();
    await write(60_000);
    const [had = "", since] = (await read(scene)).split(`<${first.id}>`);
    assert.ok(had.startsWith(lines.slice(0, before - 12).join("")) && lines.join("").startsWith(had));
    assert.equal(since, lines.slice(before).join(""));
    first.start();
    await write(15_000);
    assert.equal(await read(scene), lines.join(""));
  });

  for (const side of ["sender", "receiver"]) {
    scenario(`is whole if the daemon of the ${side} is killed at any time of a move`, async (scene) => {
      const { lines, write } = await createWriter(scene, { onNodeLoss: NodeLossPolicy.HOLD });
      for (const afterMs of [0, 100, 500, 1000, 2000, 2100, 2200, 2300, 3000]) {
        const { vm } = await scene.vms.migrateVm({ vm: "web" });
        const victim = scene.machine(side === "sender" ? vm?.status?.nodeId : vm?.migration?.toNodeId);
        await write(afterMs);
        victim.killDaemon();
        await write(500);
        victim.start();
        await write(20_000);
      }
      assert.equal(await read(scene), lines.join(""));
      assert.deepEqual(await logHolders(scene), [(await scene.vm("web")).nodeId]);
    });
  }
});

scenario("a VM keeps its last exit and its number of restarts when it moves", async (scene) => {
  await scene.createVm("web");
  await scene.settle(scene.endGuest("web", "panic"));
  await scene.settle(scene.vms.migrateVm({ vm: "web" }));
  await scene.expectVm("web", { restarts: 1, lastExit: { cause: "panic" } });
  await scene.settle(scene.endGuest("web", "crash"));
  (await scene.machineOf("web")).powerOff();
  await scene.pass(60_000);
  await scene.expectVm("web", { state: "running", restarts: 2, lastExit: { cause: "crash" } });
});
