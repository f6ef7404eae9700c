/** Snapshots are on the VM's node, whichever node is asked. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createClient, createRouterTransport } from "@connectrpc/connect";
import { createMachineHandler } from "#api/handlers/machine-handler.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import { createRemoteMachines } from "#peer/remote-machines.ts";
import { createRuntimeWithDisks } from "#test/support/simulated-hosts.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { noMachines, noPeerRights, traceReaderOf } from "#test/support/api-server.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

test("the snapshots of a VM are changed and listed on its node", async () => {
  const clock = createSystemClock();
  const there = await createRuntimeWithDisks(clock, "vm-1");
  const handler = createMachineHandler({
    examine: () => assert.fail("no witness is needed"),
    diagnose: () => assert.fail("no doctor is needed"),
    localMachines: { ...noMachines, listSnapshots: there.listSnapshots, changeSnapshots: there.changeSnapshots },
    traces: traceReaderOf(new Map()),
    images: { keptManifests: async () => [], readChunk: () => Promise.reject(new Error("not asked for here")) },
    controlLoops: () => [],
    peerRights: noPeerRights,
    nodeId: "node-2",
    clock,
    tasks: strictTasks(),
  });
  const transport = createRouterTransport(({ service }) => service(MachineService, handler));
  const client: PeerConnections["client"] = (service) => createClient(service, transport);
  const machines = createRemoteMachines({ client, transferClient: client }, "node-2:7100");
  const made = await machines.changeSnapshots("vm-1", { kind: "create", name: "one", operationId: "a" });
  await machines.changeSnapshots("vm-1", { kind: "create", name: "two", operationId: "b" });
  await machines.changeSnapshots("vm-1", { kind: "restore", name: "one", operationId: "c" });
  await machines.changeSnapshots("vm-1", { kind: "delete", name: "two", operationId: "d" });
  assert.deepEqual([made.name, made.guest], ["one", "stopped"]);
  assert.deepEqual(await machines.listSnapshots("vm-1"), [made]);
  assert.equal((await there.listSnapshots("vm-1")).length, 1);
});
