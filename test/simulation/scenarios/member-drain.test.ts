/** A member of a service finishes its requests before it stops, whichever node carries them. */
import assert from "node:assert/strict";
import { succeeds } from "#base/waiting.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { NodeLossPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { busyProxies } from "../world/programs.ts";
import { type Scene, scenario } from "./scene.ts";

/** The guest of `web` runs on `home`, and has a request from the proxy of `entrance`. */
async function beginRequest(scene: Scene) {
  await scene.client(NetworkService).createNetwork({ name: "shop" });
  // With this drain time, a wait that does not end by its facts fails the story.
  const drainTimeout = { seconds: 3600n };
  const spec = { network: "shop", select: ["app=web"], ports: ["80"], publish: ["8080"], drainTimeout };
  await scene.client(ServiceService).createService({ name: "web", spec });
  const network = { kind: { case: "private", value: { network: "shop" } } } as const;
  const settings = { network, labels: { app: "web" }, onNodeLoss: NodeLossPolicy.HOLD };
  const { id, nodeId } = await scene.createVm("web", settings);
  const home = scene.machine(nodeId);
  const entrance = scene.otherThan(home);
  const guest = home.host.guests.get(id) ?? assert.fail("web has no guest");
  const isUntouched = (): boolean => home.host.guests.get(id) === guest && guest.state === "ready";
  busyProxies.add(entrance.host);
  return {
    home,
    entrance,
    isUntouched,
    async endRequest(): Promise<void> {
      busyProxies.delete(entrance.host);
      await scene.pass(2000);
    },
    async expectWait(obstacle = "has requests"): Promise<void> {
      const { reason, message } = await scene.vm("web");
      assert.deepEqual([reason, isUntouched()], ["draining", true]);
      assert.match(message, new RegExp(`${entrance.id} ${obstacle}`));
    },
  };
}

for (const verb of ["stop", "restart", "pause", "suspend", "delete"] as const) {
  scenario(`a request to ${verb} a member waits until no node has a request for it`, async (scene) => {
    const { expectWait, endRequest, isUntouched } = await beginRequest(scene);
    await scene.change(verb, "web");
    await expectWait();
    await endRequest();
    assert.equal(isUntouched(), false);
  });
}

const inNetwork = (network: string, address?: string) =>
  ({ kind: { case: "private", value: { network, ...(address && { address }) } } }) as const;

async function isFree(scene: Scene, address: string): Promise<boolean> {
  const spec = { image: "small", network: inNetwork("shop", address) };
  return succeeds(scene.vms.createVm({ name: "other", spec }));
}

const MOVES = {
  "another address": (address: string) => inNetwork("shop", address.replace(/\d+$/, "77")),
  "another network": () => inNetwork("office"),
  "no network": () => ({ kind: { case: "none", value: {} } }) as const,
};

for (const [name, networkAfter] of Object.entries(MOVES)) {
  scenario(`a restart with ${name} waits for the requests at the old address, and then frees it`, async (scene) => {
    const { home, entrance, expectWait, endRequest, isUntouched } = await beginRequest(scene);
    await scene.client(NetworkService).createNetwork({ name: "office" });
    const { id, address } = await scene.vm("web");
    const addressOn = ({ daemon }: SimulatedMachine) => daemon?.memberOf(id)?.address;
    await scene.vms.updateVm({ vm: "web", spec: { network: networkAfter(address) } });
    await scene.change("restart", "web");
    await expectWait();
    assert.deepEqual([addressOn(home), addressOn(entrance), await isFree(scene, address)], [address, address, false]);
    assert.equal(home.daemon?.memberOf(id)?.isFormer, true);

    await endRequest();
    await scene.pass();
    const moved = await scene.vm("web");
    assert.deepEqual([isUntouched(), moved.state, addressOn(home) ?? ""], [false, "running", moved.address]);
    assert.notEqual(moved.address, address);
    assert.notEqual(home.daemon?.memberOf(id)?.isFormer, true);
    assert.equal(await isFree(scene, address), true);
  });
}

for (const [name, networkAfter] of Object.entries(MOVES)) {
  for (const verb of ["restart", "stop", "delete"] as const) {
    scenario(`a request to ${verb} a member that restarts with ${name} goes on waiting`, async (scene) => {
      const { home, entrance, expectWait, endRequest } = await beginRequest(scene);
      await scene.client(NetworkService).createNetwork({ name: "office" });
      const { id, address } = await scene.vm("web");
      await scene.vms.updateVm({ vm: "web", spec: { network: networkAfter(address) } });
      await scene.change("restart", "web");
      await scene.change(verb, "web");
      await expectWait();
      for (const { daemon } of [home, entrance]) assert.equal(daemon?.memberOf(id)?.address, address);
      await endRequest();
      await scene.pass();
      assert.equal(await isFree(scene, address), true);
    });
  }
}

scenario("an idle member does not wait, and its trace shows that", async (scene) => {
  await (await beginRequest(scene)).endRequest();
  await scene.vms.pauseVm({ vm: "web" });
  await scene.pass(1000);
  await scene.expectVm("web", { state: "paused" });
  const results = scene.telemetry.spansNamed("vm.drain").map(({ attributes }) => attributes["blixard.vm.drain.result"]);
  assert.deepEqual(results, ["finished"]);
});

scenario("a newer request ends the wait, and so does the drain time", async (scene) => {
  const { expectWait, isUntouched } = await beginRequest(scene);
  await scene.change("pause", "web");
  await expectWait();
  await scene.change("resume", "web");
  assert.deepEqual([(await scene.vm("web")).reason === "draining", isUntouched()], [false, true]);
  const spec = { drainTimeout: { seconds: 30n } };
  await scene.settle(scene.client(ServiceService).updateService({ name: "web", spec }));
  await scene.change("pause", "web");
  await expectWait();
  await scene.pass();
  await scene.expectVm("web", { state: "paused" });
});

scenario("the wait outlasts the end of either daemon, and a forced stop ends it", async (scene) => {
  const { home, entrance, expectWait } = await beginRequest(scene);
  await scene.change("stop", "web");
  home.killDaemon();
  home.start();
  await scene.pass();
  await expectWait();
  entrance.killDaemon();
  await scene.pass(3000);
  await expectWait("does not answer");
  entrance.start();
  await scene.pass();
  await expectWait();
  await scene.settle(scene.vms.stopVm({ vm: "web", force: true }));
  await scene.expectVm("web", { state: "stopped" });
});

scenario("a deletion waits for its request, but not for a lost node", async (scene) => {
  const { home, entrance, expectWait, endRequest } = await beginRequest(scene);
  scene.otherThan(home, entrance).powerOff();
  await scene.change("delete", "web");
  await scene.pass();
  await expectWait();
  await endRequest();
  assert.deepEqual(await scene.vmNames(), []);
});

/** @returns whether the node is done with it */
function beginHostShutdown({ daemon }: SimulatedMachine, timeoutMs = 3_600_000): () => boolean {
  let isPrepared = false;
  void daemon?.agent.prepareForHostShutdown({ timeoutMs }).then(() => (isPrepared = true));
  return () => isPrepared;
}

scenario("a host that shuts down waits for the requests of its member, which then stays out", async (scene) => {
  const { home, entrance, expectWait, endRequest, isUntouched } = await beginRequest(scene);
  const { id } = await scene.vm("web");
  const isPrepared = beginHostShutdown(home);
  await scene.pass(2000);
  await expectWait();
  assert.equal(isPrepared(), false);
  await endRequest();
  const uses = await entrance.daemon?.networks.usesOf(id, home.id);
  assert.deepEqual([isPrepared(), isUntouched(), uses?.isMember], [true, true, false]);

  await home.stopDaemon();
  home.powerOff();
  home.start();
  await scene.pass();
  assert.equal((await entrance.daemon?.networks.usesOf(id, home.id))?.isMember, true);
});

scenario("a request that does not end delays the shutdown of a host only until its limit", async (scene) => {
  const isPrepared = beginHostShutdown((await beginRequest(scene)).home, 30_000);
  await scene.pass(31_000);
  assert.equal(isPrepared(), true);
});

scenario("a host that shuts down lets its paused guest run, so that it can shut down too", async (scene) => {
  const { home, endRequest, isUntouched } = await beginRequest(scene);
  await endRequest();
  await scene.change("pause", "web");
  assert.equal(isUntouched(), false);
  const isPrepared = beginHostShutdown(home);
  await scene.pass();
  assert.deepEqual([isPrepared(), isUntouched()], [true, true]);
});
