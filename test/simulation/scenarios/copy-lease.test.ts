/** A guest with two copies depends on the node with its copy, and not on the store or on a daemon. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { type Scene, scenario } from "./scene.ts";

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
  return () => readLongestMs() - WRITE_INTERVAL_MS;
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
    second.host.setStarved(false);
    await scene.pass();
    assert.deepEqual([copyOf(scene), scene.boots], [copy, 1]);

    const stallMs = watchStalls(scene);
    second.host.setStarved(true);
    await scene.until("the copy to end", () => copyOf(scene)?.epoch !== copy?.epoch);
    await scene.pass(1_000);
    assert.ok(stallMs() < 22_000, `${stallMs()} ms`);
  });
});
