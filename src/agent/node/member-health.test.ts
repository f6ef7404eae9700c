import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedHealth } from "#model/network/service-members.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { aStatus } from "#test/support/store-fixtures.ts";
import { followMemberHealth } from "./member-health.ts";
import type { NodeObjects } from "./node-objects.ts";

const down = { isReady: false, hasEnded: true, passingServiceIds: [], failingServiceIds: [], busyServiceIds: [] };

test("while the store is away, a node believes what each node says of its own VMs", async (context) => {
  const clock = createManualClock();
  const homes = { own: "node-1", far: "node-2", silent: "node-3" };
  const members = new Map(Object.entries(homes).map(([vmId, nodeId]) => [vmId, { vmId, nodeId }]));
  const peers = new Map(Object.values(homes).map((id) => [id, { apiAddress: id }]));
  const list = ({ name }: { readonly name: string }) => (name === "network-peer" ? peers : members);
  const heard = new Map<string, ReportedHealth | undefined>();
  let heartbeatAgeMs = 0;
  const options = {
    nodeId: "node-1",
    clock,
    objects: { list } as unknown as NodeObjects,
    ownVms: () => [{ assignment: anAssignment({ vmId: "own" }), status: aStatus({ vmId: "own", state: "starting" }) }],
    heartbeatAgeMs: () => heartbeatAgeMs,
    askPeer: async (address: string): Promise<readonly ReportedHealth[]> =>
      address === "node-2"
        ? ["far", "silent"].map((vmId) => ({ ...down, vmId }))
        : Promise.withResolvers<never>().promise,
    setHealth: (vmId: string, health: ReportedHealth | undefined) => void heard.set(vmId, health),
  };
  void followMemberHealth(options, context.signal);
  const readiness = () => Object.fromEntries(heard.entries().map(([vmId, health]) => [vmId, health?.isReady]));

  await clock.advance(5_000);
  assert.deepEqual(readiness(), {});
  heartbeatAgeMs = 60_000;
  await clock.advance(1_000);
  assert.deepEqual(readiness(), { own: false, far: false });
  heartbeatAgeMs = 0;
  await clock.advance(1_000);
  assert.deepEqual(readiness(), { own: false, far: false }, "the store has not had the reports yet");
  await clock.advance(60_000);
  assert.deepEqual(readiness(), { own: undefined, far: undefined });
});
