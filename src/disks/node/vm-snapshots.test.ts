import assert from "node:assert/strict";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { SnapshotChange } from "../rules/vm-snapshot.ts";
import type { Machine } from "#runtime/runtime.ts";
import { createAgentBench } from "#test/support/agent-bench.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { aLaunchRequest } from "#test/support/simulated-hosts.ts";

const data = { name: "data", sizeBytes: 1 << 20, kind: "persistent" } as const;
const change = (kind: SnapshotChange["kind"], operationId: string): SnapshotChange => ({
  kind,
  name: "one",
  operationId,
});
const stop = { generation: 2, operationKind: "stop", desiredState: "stopped" } as const;

test("a snapshot is created while the VM runs, and restored only while it is stopped", async (t) => {
  const { agent, assign, start, spans } = createAgentBench(t);
  await start(anAssignment({}, { disks: [data] }));
  await agent.changeSnapshots("vm-1", change("create", "a"));
  await assert.rejects(agent.changeSnapshots("vm-1", change("restore", "b")), { code: "VM_STATE_CONFLICT" });
  await assign(anAssignment(stop, { disks: [data] }));
  await agent.changeSnapshots("vm-1", change("restore", "c"));
  assert.deepEqual(
    (await agent.listSnapshots("vm-1")).map(({ name, guest }) => [name, guest]),
    [["one", "running"]],
  );
  assert.equal(spans("vm.snapshot").length, 3);
  await assign(
    anAssignment({ ...stop, generation: 3, operationKind: "delete", desiredState: "deleted", role: "former" }),
  );
  assert.deepEqual(await agent.listSnapshots("vm-1"), [], "they are deleted with the VM");
});

test("the status of a VM names its snapshots, also those that an earlier daemon did not report", async (t) => {
  const { agent, assign, clock, controlPlane, runtime, start } = createAgentBench(t);
  const [earlier] = await Promise.all([
    runtime.launch(aLaunchRequest("vm-1"), new AbortController().signal),
    clock.advance(1000),
  ]);
  await earlier.shutdown({ timeoutMs: 0, force: true });
  await runtime.changeSnapshots("vm-1", { kind: "create", name: "unreported", operationId: "earlier" });
  await start(anAssignment({}, { disks: [data] }));
  const reported = () => controlPlane.lastReport("vm-1")?.snapshots;
  assert.deepEqual(reported(), ["unreported"]);
  await agent.changeSnapshots("vm-1", change("create", "a"));
  await assign(anAssignment(stop, { disks: [data] }));
  assert.deepEqual(reported(), ["unreported", "one"]);
  await agent.changeSnapshots("vm-1", change("delete", "b"));
  await assign(anAssignment({ ...stop, generation: 3 }, { disks: [data] }));
  assert.deepEqual(reported(), ["unreported"]);
});

test("the snapshots of an orphan do not change, because its node cannot know whether it has a copy", async (t) => {
  const { agent, clock, controlPlane, start } = createAgentBench(t);
  await start(anAssignment({}, { disks: [data] }));
  controlPlane.send({ kind: "withdrawn", vmId: "vm-1" });
  await clock.advance(1000);
  const refusal = { code: "VM_NOT_ON_NODE", message: /not assigned to this node any more/ };
  await assert.rejects(agent.changeSnapshots("vm-1", change("create", "a")), refusal);
  assert.deepEqual(await agent.listSnapshots("vm-1"), []);
});

test("a VM that may start elsewhere without its snapshots cannot have any", async (t) => {
  for (const [spec, hint] of [
    [{ disks: [{ ...data, kind: "ephemeral" }] }, /--on-node-loss hold/],
    [{}, /--disk .*,persistent --on-node-loss hold/],
  ] as const) {
    const { agent, start } = createAgentBench(t);
    await start(anAssignment({}, spec));
    await assert.rejects(agent.changeSnapshots("vm-1", change("create", "a")), { code: "SNAPSHOT_UNSUPPORTED", hint });
  }
});

test("no snapshot is made that would lack a volume of the VM, or lose one", async (t) => {
  for (const [state, message] of [
    ["waiting", /volume pgdata is not yet among the disks/],
    ["leaving", /volume pgdata is being detached/],
  ] as const) {
    const { agent, assign, start } = createAgentBench(t);
    await start(anAssignment({}, { disks: [data] }));
    const volume = { id: "volume-1", slot: 0, copies: 1, state, sourceSetId: "", nextSetId: "next", timeMs: 1 };
    const assignment = anAssignment(stop, { disks: [data] });
    await assign({ ...assignment, spec: { ...assignment.spec, disks: [data, { ...data, name: "pgdata", volume }] } });
    await assert.rejects(agent.changeSnapshots("vm-1", change("create", "a")), { code: "VM_STATE_CONFLICT", message });
  }
});

test("a complete copy gets each snapshot, and stops counting before one is made without it", async (t) => {
  const { agent, assign, controlPlane, runtime, start } = createAgentBench(t);
  const spec = { disks: [data], diskCopies: 2 } as const;
  const route = { fromNodeId: "node-1", toNodeId: "node-2", toAddress: "[fd00::2]:7001" };
  const diskCopy = { ...route, epoch: 2, state: "complete", timeMs: Date.now(), reason: "" } as const;
  const launch = runtime.launch.bind(runtime);
  // There is no second node, so the machine only pretends to have the copy.
  t.mock.method(runtime, "launch", async (...request: Parameters<typeof launch>): Promise<Machine> => {
    const machine = await launch(...request);
    const keep = (signal: AbortSignal) => unlessAborted(new Promise<never>(() => undefined), signal);
    // No relay would renew the lease of the guest.
    const setLease = async (): Promise<void> => undefined;
    return { ...machine, setLease, diskCopy: { ...machine.diskCopy, begin: async () => 0, keep } };
  });
  await start(anAssignment({}, spec));
  await assign(anAssignment({ diskCopy }, spec));
  const steps: string[] = [];
  const changeHere = runtime.changeSnapshots.bind(runtime);
  t.mock.method(
    controlPlane,
    "changeDiskCopy",
    async (_vmId: string, { kind }: { kind: string }) => steps.push(kind) > 0,
  );
  t.mock.method(runtime, "changeSnapshots", async (...[vmId, asked, copy]: Parameters<typeof changeHere>) => {
    steps.push(`${asked.kind} with ${copy?.host ?? "no copy"}`);
    if (copy !== undefined && asked.kind === "delete") throw new BlixardError("NODE_UNREACHABLE", "it is away");
    return changeHere(vmId, asked);
  });
  await agent.changeSnapshots("vm-1", change("create", "a"));
  await assert.rejects(agent.changeSnapshots("vm-1", change("restore", "b")), { code: "VM_STATE_CONFLICT" });
  await agent.changeSnapshots("vm-1", change("delete", "c"));
  const withCopy = ["create", "restore", "delete"].map((kind) => `${kind} with fd00::2`);
  assert.deepEqual(steps, [...withCopy, "ended", "delete with no copy"]);
});
