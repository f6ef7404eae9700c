/** The cluster begins a new copy while the VM's node still waits for an answer about the previous one. */
import assert from "node:assert/strict";
import { currentDiskCopy } from "#disks/rules/disk-copy.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { STORE } from "../world/remote-store.ts";
import { type Scene, scenario, WITH_COPY } from "./scene.ts";

const copyIn = (scene: Scene) => currentDiskCopy(scene.cluster.view().findVm("db")?.placement);
const snapshotsOn = ({ host }: SimulatedMachine) => host.storedDisks().flatMap(({ snapshots }) => snapshots());

scenario("a new copy has a snapshot that the previous copy has confirmed late", async (scene) => {
  const { first, second } = await scene.createCopiedVm();
  const third = scene.otherThan(first, second);
  const snapshot = scene.vms.createVmSnapshot({ vm: "db", name: "before" });
  await scene.until("the snapshot on the copy", () => snapshotsOn(second).length > 0, { stepMs: 0.05 });
  const heal = scene.cluster.network.cut([second.id], [first.id, third.id, STORE]);
  await scene.until("a new copy", () => copyIn(scene)?.toNodeId === third.id);
  await scene.pass(2500);
  // The new copy would otherwise give way to this node when it returns.
  await scene.nodes.cordonNode({ node: second.id });
  heal();
  await scene.settle(snapshot);
  await scene.expectVm("db", { diskCopy: { state: "complete", nodeId: third.id } });
  assert.deepEqual(snapshotsOn(third), ["before"]);
});

scenario("a new copy gets every write if the store confirms the end of the previous one late", async (scene) => {
  await scene.vms.createVm({ name: "db", spec: { image: "small", ...WITH_COPY } });
  await scene.until("an incomplete copy", () => copyIn(scene));
  const { store } = scene.cluster;
  const transact = store.transact.bind(store);
  store.transact = async (transaction) => {
    const result = await transact(transaction);
    if (transaction.success.some((one) => one.kind === "put" && Buffer.from(one.value).includes("could not follow"))) {
      store.transact = transact;
      await scene.pass(4000);
    }
    return result;
  };
  scene.quirks.beforeSnapshot = scene.pass(6000);
  await scene.settle(scene.vms.createVmSnapshot({ vm: "db", name: "before" }));
  assert.equal(store.transact, transact);
  await scene.expectVm("db", { diskCopy: { state: "complete" } });
});
