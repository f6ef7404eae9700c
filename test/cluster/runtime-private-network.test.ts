/** Real guests in a private network on two nodes, with real DHCP. A namespace stands in for their client. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import type { MaterializedImage } from "#model/image/image.ts";
import { createEdge } from "#network/edge/edge.ts";
import { tapNameOf } from "#network/guest-interface.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { hasRoot } from "#test/support/capability.ts";
import { LAB_PROXY } from "#test/support/lab-edge.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { ipIn, labTools } from "#test/support/network-lab.ts";
import { aMember, aNetwork, aService, createNetworkScene, type SceneNode } from "#test/support/network-scene.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  runInGuest,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const SERVICE = "10.9.255.1";
const end = (machine: Machine) => machine.shutdown({ timeoutMs: 0, force: true });

test("a guest keeps its address and its connections through a move, a restart of its daemon and a suspension, and its clone gets its own", async (context) => {
  if (!hasRoot(context)) return;
  await using scene = await createNetworkScene(2, {}, (_, place) =>
    createEdge({
      ...place,
      egressGuard: undefined,
      proxy: LAB_PROXY,
      ownPorts: [],
      tools: labTools,
      clock: createSystemClock(),
      telemetry: createMemoryTelemetry(),
    }),
  );
  await using ends = new AsyncDisposableStack();
  async function startHost(node: SceneNode) {
    const qemu = ends.adopt(await createQemuScene(), (each) => each.end());
    const start = async () => (await qemu.startRuntime(undefined, "tcg", node.plane.guests)).runtime;
    return { node, qemu, start, runtime: await start() };
  }
  const [one, two] = await Promise.all(scene.nodes.map(startHost));
  assert.ok(one !== undefined && two !== undefined);
  const services = { db: aService("db", { address: SERVICE }) };
  await scene.change({ networks: { shop: aNetwork() }, services });
  const db = await scene.addGuest("db-1", one.node, { address: "10.9.0.12", serviceIds: ["db"] });

  async function launch(runtime: Runtime, request: LaunchRequest): Promise<Machine> {
    const machine = await runtime.launch({ ...request, instanceId: randomUUID() }, never);
    assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
    return machine;
  }
  async function create(host: NonNullable<typeof one>, image: MaterializedImage, address: string) {
    const request = launchRequest(image, { network: { kind: "private", network: "shop" } });
    // The assignment may reach the node before the address does.
    const launching = launch(host.runtime, request);
    await scene.change({ members: { [request.vmId]: aMember(request.vmId, { address, nodeId: host.node.id }) } });
    return { request, machine: await launching };
  }
  const ping = async () => assert.equal(await db.call("ping", { name: "accepted 80", timeoutMs: 120_000 }), "pong");

  const { request, machine: first } = await create(one, await testImage(), "10.9.0.11");
  const { vmId } = request;
  assert.match(await runInGuest(one.runtime, first, "ip address show eth0"), /mtu 1390 [^]* inet 10\.9\.0\.11\/16/);
  const template = await saveTemplate(one.qemu, one.runtime, vmId, request);
  const answer = "head -c 19 >/tmp/seen; while head -c 4 >/dev/null; do printf pong; done";
  const connect = `setsid nc ${SERVICE} 8080 -e sh -c '${answer}' & until grep -s sees /tmp/seen; do sleep 1; done`;
  assert.match(await runInGuest(one.runtime, first, connect), /db-1 sees 10\.9\.0\.11/);
  await ping();

  await scene.changeMember(vmId, { nextNodeId: two.node.id });
  const arriving = { ...request, instanceId: randomUUID(), arriving: first.migration.state };
  const second = await two.runtime.launch(arriving, never);
  await first.migration.send((channel) => second.migration.openArrival(channel), never);
  await Promise.all([
    scene.changeMember(vmId, { nodeId: two.node.id, nextNodeId: undefined }),
    second.migration.arrive(),
  ]);
  await ping();
  await end(first);
  await waitFor("its old tap is gone", async () => !(await ipIn(db.routerPath, "link show")).includes(tapNameOf(vmId)));

  await two.node.restart(async () => {
    await two.runtime.stop();
    await ping();
  });
  two.runtime = await two.start();
  const [recovered] = await two.runtime.recover();
  assert.ok(recovered?.kind === "running");
  await runInGuest(two.runtime, recovered.machine, "true");
  await two.runtime.suspend(vmId);
  await end(recovered.machine);
  await launch(two.runtime, { ...request, hasDisks: true });
  await ping();

  const clone = await create(one, template, "10.9.0.13");
  assert.match(await runInGuest(one.runtime, clone.machine, "nc db 8080 </dev/null"), /db-1 sees 10\.9\.0\.13/);
  for (const { telemetry } of [one.qemu, two.qemu]) {
    assert.deepEqual(
      telemetry.logs.filter(({ level }) => level === "warn" || level === "error"),
      [],
    );
  }
});
