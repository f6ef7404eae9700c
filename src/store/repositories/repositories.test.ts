/** The repositories of placements, assignments, statuses, nodes, images and the cluster, on the memory store. */
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import type { NodePolicyChange } from "#model/cluster/node-history.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { exitsOf } from "#model/vm/vm-history.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aCreateVm, aDeletion, anImage, aRegistration, aReportOrder, aStatus } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { createUnreliableStore, type UnreliableStore } from "#test/support/unreliable-store.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { assignmentCodec, placementCodec } from "../records/codecs.ts";
import { type ControlWrite, planBatches } from "../writes/control-batch.ts";
import { ensureCluster, readCluster } from "./cluster-repository.ts";
import { createImageRepository } from "./image-repository.ts";
import { assignmentKey, livenessKey, placementKey } from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import {
  createMemoryKeyValueStore,
  type MemoryKeyValueStore,
} from "#test/support/memory-store/memory-key-value-store.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { createNodeRepository } from "./node-repository.ts";
import { createPlacementRepository } from "./placement-repository.ts";
import type { Versioned } from "../records/record-codec.ts";
import { createStatusRepository } from "./status-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";
import { removeVm } from "#test/support/remove-vm.ts";
import { toPlacementWrite, type VmRecords } from "../writes/placement-write.ts";
import { readRecord } from "../writes/transaction-parts.ts";

let memory: MemoryKeyValueStore;
let store: UnreliableStore;
let term: LeaderTerm;

async function openStore(): Promise<void> {
  memory = createMemoryKeyValueStore({ clock: createSystemClock() });
  store = createUnreliableStore(memory);
  term = await takeOffice(memory);
}

async function createVms(count: number): Promise<Versioned<VmIntent>[]> {
  await createImageRepository(memory).create(anImage());
  const vms = createTestVms(memory);
  const created: Versioned<VmIntent>[] = [];
  for (let index = 0; index < count; index++) {
    created.push((await vms.create(aCreateVm({ name: `vm-${index}`, operationId: `create-${index}` }))).vm);
  }
  return created;
}

function placeOn(nodeId: string, records: VmRecords): ControlWrite {
  const intent = records.vm.value;
  const placement = aPlacement({ vmId: intent.id, nodeId });
  return toPlacementWrite({ records, placement, timeMs: 7, request: primaryAssignment(intent) });
}

function firstPlacementOf(vm: Versioned<VmIntent>): ControlWrite {
  return placeOn("node-1", { vm, placement: undefined, assignments: new Map() });
}

describe("placements", () => {
  beforeEach(openStore);

  test("many placements are made in few transactions, each with its assignment", async () => {
    const vms = await createVms(300);
    const before = memory.revision;
    const outcome = await createPlacementRepository(store).apply(term, vms.map(firstPlacementOf));
    assert.deepEqual(
      outcome.applied,
      vms.map((vm) => vm.value.id),
    );
    assert.deepEqual(outcome.stale, []);
    assert.equal(outcome.revision, memory.revision);
    assert.ok(memory.revision - before <= 6n);
    const { assignments } = await createPlacementRepository(store).assignmentsOf("node-1");
    assert.equal(assignments.toArray().length, 300);
  });

  test("a placement of a VM that has changed meanwhile is left out, and the others are written", async () => {
    const vms = await createVms(10);
    const [changed] = vms;
    assert.ok(changed !== undefined);
    await createTestVms(memory).changeIntent(changed.value.id, {
      operationId: "stop",
      kind: "stop",
      force: false,
      caller: "",
      trace: undefined,
      timeMs: 1,
    });
    const outcome = await createPlacementRepository(store).apply(term, vms.map(firstPlacementOf));
    assert.deepEqual(outcome.stale, [changed.value.id]);
    assert.equal(outcome.applied.length, 9);
    assert.equal(await memory.get(placementKey(changed.value.id)), undefined);
    assert.equal(await memory.get(assignmentKey("node-1", changed.value.id)), undefined);
  });

  test("a VM that moves is ended on its old node by an assignment that waits for this node", async () => {
    const [vm] = await createVms(1);
    assert.ok(vm !== undefined);
    const { id } = vm.value;
    const placements = createPlacementRepository(store);
    await placements.apply(term, [firstPlacementOf(vm)]);
    const placement = await readRecord(memory, placementKey(id), placementCodec);
    const assignment = (await readRecord(memory, assignmentKey("node-1", id), assignmentCodec)) ?? assert.fail();
    const moved = placeOn("node-2", { vm, placement, assignments: new Map([["node-1", assignment]]) });
    await placements.apply(term, [moved]);
    const wanted = async (nodeId: string) =>
      (await placements.assignmentsOf(nodeId)).assignments.map((one) => one.role).toArray();
    assert.deepEqual([await wanted("node-1"), await wanted("node-2")], [["former"], ["primary"]]);
    // The same decision again is stale: its basis is gone.
    assert.deepEqual((await placements.apply(term, [moved])).stale, [id]);
  });

  test("a server that is no longer leader changes nothing", async () => {
    const vms = await createVms(3);
    const before = memory.revision;
    const late = { ...term, createRevision: term.createRevision - 1n };
    const writes = vms.map(firstPlacementOf);
    await assert.rejects(createPlacementRepository(store).apply(late, writes), hasCode("NOT_LEADER"));
    assert.equal(memory.revision, before);
  });

  test("batches fit into a transaction, and keep every write in order", () => {
    const write = (id: string, valueBytes: number): ControlWrite => ({
      id,
      compare: [
        { kind: "modRevision", key: `a/${id}`, equals: 0n },
        { kind: "modRevision", key: `b/${id}`, equals: 0n },
      ],
      operations: [{ kind: "put", key: id, value: new Uint8Array(valueBytes) }],
    });
    const small = Array.from({ length: 500 }, (_, index) => write(String(index), 10));
    const batches = [...planBatches(small)];
    assert.ok(batches.every((batch) => batch.flatMap(({ compare }) => compare).length + 1 <= 128));
    assert.deepEqual(
      batches.flat().map(({ id }) => id),
      small.map(({ id }) => id),
    );
    const large = Array.from({ length: 10 }, (_, index) => write(String(index), 400_000));
    assert.ok(planBatches(large).every((batch) => batch.length <= 2));
    assert.deepEqual([...planBatches([])], []);
  });
});

describe("reports about VMs", () => {
  beforeEach(openStore);

  test("a status is the last report of the node, also after lost responses", async () => {
    const [vm] = await createVms(1);
    const vmId = vm?.value.id ?? "";
    await assignVm(memory, vmId);
    const statuses = createStatusRepository(store);
    for (const [index, fates] of [[], ["answer_lost"], ["request_lost", "answer_lost"], ["request_lost"]].entries()) {
      store.doom(...(fates as ("answer_lost" | "request_lost")[]));
      assert.notEqual(await statuses.report(aStatus({ vmId, restarts: index }), aReportOrder()), undefined);
      assert.deepEqual((await statuses.list("node-1")).map(({ restarts }) => restarts).toArray(), [index]);
    }
    // After a restart, a daemon does not know what it has reported.
    assert.notEqual(
      await createStatusRepository(store).report(aStatus({ vmId, restarts: 99 }), aReportOrder()),
      undefined,
    );
    assert.equal((await statuses.list("node-1")).toArray()[0]?.restarts, 99);
  });

  test("an exit that is reported again, also through another server, is in the history once", async () => {
    const [vm] = await createVms(1);
    const vmId = vm?.value.id ?? "";
    await assignVm(memory, vmId);
    const exitAt = (timeMs: number): VmExit => ({
      cause: "crash",
      exitCode: 1,
      signal: undefined,
      timeMs,
      detail: "",
    });
    for (const timeMs of [1000.4, 2000.6]) {
      for (let reports = 0; reports < 3; reports++) {
        await createStatusRepository(store).report(aStatus({ vmId, lastExit: exitAt(timeMs) }), aReportOrder());
      }
    }
    const [status] = await createStatusRepository(store).list("node-1");
    assert.deepEqual(
      exitsOf(status).map(({ timeMs }) => timeMs),
      [2001, 1000],
    );
  });

  test("a report that comes late through another server never replaces a newer one", async () => {
    const [vm] = await createVms(1);
    const vmId = vm?.value.id ?? "";
    await assignVm(memory, vmId);
    const [first, second] = [createStatusRepository(store), createStatusRepository(store)];
    const order = (sequence: number, instanceId = "daemon-1") => ({ instanceId, sequence });
    const restarts = async (): Promise<number | undefined> => (await second.list("node-1")).toArray()[0]?.restarts;
    await createNodeRepository(store).register({
      registration: aRegistration(),
      leaseTtlMs: 10_000,
      instanceId: "daemon-1",
    });
    await first.report(aStatus({ vmId, restarts: 1 }), order(1));
    await second.report(aStatus({ vmId, restarts: 3 }), order(3));
    for (const server of [first, second]) {
      await server.report(aStatus({ vmId, restarts: 2 }), order(2));
      assert.equal(await restarts(), 3);
    }
    // The daemon was started again and counts from one; what its predecessor sent is still on its way.
    await createNodeRepository(store).register({
      registration: aRegistration(),
      leaseTtlMs: 10_000,
      instanceId: "daemon-2",
    });
    await first.report(aStatus({ vmId, restarts: 4 }), order(1, "daemon-2"));
    for (const server of [first, second]) {
      await server.report(aStatus({ vmId, restarts: 5 }), order(9, "daemon-1"));
      assert.equal(await restarts(), 4);
    }
  });
});

describe("nodes", () => {
  beforeEach(openStore);

  test("a node that registers again keeps one lease, and never appears to be down meanwhile", async () => {
    const nodes = createNodeRepository(store);
    const stopping = new AbortController();
    const events: string[] = [];
    const watching = (async () => {
      for await (const batch of memory.watch(livenessKey("node-1"), memory.revision + 1n, stopping.signal)) {
        events.push(...batch.events.map(({ kind }) => kind));
      }
    })();
    const register = { registration: aRegistration(), leaseTtlMs: 10_000 };
    const first = await nodes.register({ ...register, instanceId: "a" });
    const second = await nodes.register({ ...register, instanceId: "b" });
    await waitFor("both", () => events.length === 2);
    assert.deepEqual(events, ["put", "put"]);
    await assert.rejects(nodes.renew(first.leaseId), hasCode("LEASE_LOST"));
    assert.ok((await nodes.renew(second.leaseId)).ttlMs >= 10_000);
    await memory.revokeLease(second.leaseId);
    await waitFor("the end", () => events.length === 3);
    assert.equal(await memory.get(livenessKey("node-1")), undefined);
    stopping.abort();
    await watching;
    await memory.close();
  });

  test("the heartbeats of a server do not keep it from registering again", async () => {
    const registration = aRegistration({ server: true });
    const request = { registration, instanceId: "a", leaseTtlMs: 10_000 };
    const nodes = createNodeRepository(store);
    const { leaseId } = await nodes.register(request);
    const overtaken = createNodeRepository({
      ...store,
      transact: (...call) => nodes.confirmHeartbeat("node-1", leaseId).then(() => store.transact(...call)),
    });
    const next = await overtaken.register(request);
    assert.equal((await memory.get(livenessKey("node-1")))?.leaseId, next.leaseId);
    await memory.close();
  });

  test("a node whose registration was not confirmed counts as alive, because its guests may still run", async () => {
    const register = { registration: aRegistration(), instanceId: "a", leaseTtlMs: 10_000 };
    await createNodeRepository(store).register(register);
    const unavailable = new BlixardError("STORE_UNAVAILABLE", "the store does not answer");
    const interrupted = createNodeRepository({ ...store, revokeLease: () => Promise.reject(unavailable) });
    await assert.rejects(interrupted.register(register), hasCode("STORE_UNAVAILABLE"));
    assert.ok(await memory.get(livenessKey("node-1")));
    store.doom("answer_lost", "answer_lost", "answer_lost");
    await assert.rejects(createNodeRepository(store).register(register), hasCode("STORE_OUTCOME_UNKNOWN"));
    assert.ok(await memory.get(livenessKey("node-1")));
    await memory.close();
  });

  test("a copy of a node's data directory cannot register on another machine while the node is alive", async () => {
    const nodes = createNodeRepository(store);
    const registerAt = (location: string | undefined) =>
      nodes.register({ registration: aRegistration({ server: false, location }), instanceId: "a", leaseTtlMs: 10_000 });
    await registerAt("here");
    const { leaseId } = await registerAt("here");
    await assert.rejects(registerAt("elsewhere"), hasCode("NODE_ID_TAKEN"));
    assert.ok((await nodes.renew(leaseId)).ttlMs >= 10_000, "the node itself is not affected");
    await memory.revokeLease(leaseId);
    await registerAt("elsewhere");
    await registerAt(undefined);
    await registerAt("here");
  });

  test("a node is drained until it is uncordoned, and a removed one stays removed", async () => {
    const nodes = createNodeRepository(store);
    const { leaseId } = await nodes.register({ registration: aRegistration(), instanceId: "a", leaseTtlMs: 10_000 });
    await memory.revokeLease(leaseId);
    let requests = 0;
    const change = async (kind: NodePolicyChange) => {
      const request = { change: kind, operationId: `${requests++}`, timeMs: 0, caller: "", trace: undefined };
      return (await nodes.changePolicy({ ...request, nodeId: "node-1" })).answer.policy;
    };
    await change("drain");
    assert.equal((await change("cordon")).draining, true);
    assert.equal((await change("uncordon")).draining, false);
    await change("remove");
    for (const kind of ["cordon", "uncordon", "drain"] as const) {
      await assert.rejects(change(kind), {
        code: "NODE_NOT_FOUND",
        message: "node node-1 was removed from the cluster",
      });
    }
  });

  test("a server is replaced after missing heartbeats, but not before other nodes have seen its first one", async () => {
    const nodes = createNodeRepository(store);
    const server = { registration: aRegistration({ server: true }), instanceId: "a", leaseTtlMs: 10_000 };
    const { leaseId } = await nodes.register(server);
    const seen = await memory.get(livenessKey("node-1"));
    const silent = { nodeId: "node-1", heartbeatRevision: seen?.modRevision ?? 0n, term: undefined };
    await nodes.confirmHeartbeat("node-1", leaseId);
    assert.equal(await nodes.giveUp(silent), false);
    const last = await memory.get(livenessKey("node-1"));
    assert.equal(await nodes.giveUp({ ...silent, heartbeatRevision: last?.modRevision ?? 0n }), true);
    // It may live after all: then it has to register before its guests have a right to run.
    await assert.rejects(nodes.confirmHeartbeat("node-1", leaseId), hasCode("LEASE_LOST"));
  });

  test("a node that is not a server writes no heartbeats", async () => {
    const nodes = createNodeRepository(store);
    const registration = aRegistration({ server: false });
    const { leaseId } = await nodes.register({ registration, instanceId: "a", leaseTtlMs: 10_000 });
    const { revision } = memory;
    await nodes.confirmHeartbeat("node-1", leaseId);
    assert.equal(memory.revision, revision);
  });

  test("only an existing node can be cordoned", async () => {
    const nodes = createNodeRepository(store);
    const cordon = {
      nodeId: "node-1",
      change: "cordon",
      operationId: "cordon-1",
      timeMs: 1,
      caller: "owner",
      trace: undefined,
    } as const;
    await assert.rejects(nodes.changePolicy(cordon), hasCode("NODE_NOT_FOUND"));
    await nodes.register({ registration: aRegistration(), instanceId: "a", leaseTtlMs: 10_000 });
    assert.equal((await nodes.changePolicy(cordon)).revision, memory.revision);
    await memory.close();
  });
});

describe("images and the cluster", () => {
  beforeEach(openStore);

  test("an image is created once, and repeating it with the same content succeeds", async () => {
    const images = createImageRepository(store);
    store.doom("answer_lost");
    const first = await images.create(anImage());
    assert.equal((await images.create(anImage())).created, false);
    assert.equal((await images.create(anImage({ operationId: "import-2" }))).created, false);
    assert.equal((await images.get("demo"))?.value.digest, first.answer.digest);
    await assert.rejects(images.create(anImage({ digest: "sha256:other" })), hasCode("OPERATION_ID_REUSED"));
    await assert.rejects(
      images.create(anImage({ digest: "sha256:other", operationId: "import-3" })),
      hasCode("IMAGE_NAME_TAKEN"),
    );
  });

  test("an image cannot be deleted while a VM uses it", async () => {
    const [vm] = await createVms(1);
    assert.ok(vm !== undefined);
    const images = createImageRepository(store);
    await assert.rejects(
      images.delete(aDeletion()),
      (error) => hasCode("IMAGE_IN_USE")(error) && String(error).includes(`used by VM ${vm.value.name}`),
    );
    await removeVm(memory, term, vm);
    store.doom("answer_lost");
    await images.delete(aDeletion());
    await assert.rejects(images.delete(aDeletion({ operationId: "delete-2" })), hasCode("IMAGE_NOT_FOUND"));
  });

  test("images are listed by name", async () => {
    const images = createImageRepository(store);
    for (const name of ["c", "a", "b"]) await images.create(anImage({ name }));
    const names = (await images.list()).map(({ value }) => value.name);
    assert.deepEqual(names, ["a", "b", "c"]);
  });

  test("the first server creates the cluster ID, and all others use it", async () => {
    assert.equal(await readCluster(store), undefined);
    store.doom("answer_lost");
    const first = await ensureCluster(store, { id: "one", name: "lab", createTimeMs: 1 });
    assert.equal(first.id, "one");
    assert.equal((await ensureCluster(store, { id: "two", name: "lab", createTimeMs: 2 })).id, "one");
    assert.equal((await readCluster(store))?.id, "one");
  });
});

function hasCode(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof BlixardError && error.code === code;
}
