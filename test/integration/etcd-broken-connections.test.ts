/** While connections to etcd break, callers lose no change, see none twice, and get no false result. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, beforeEach, test } from "node:test";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import type { KeyValueStore, WatchEvent } from "#store/kv/key-value-store.ts";
import { createEtcdConnection } from "#store/etcd/client/connection.ts";
import { endpointAddress, unixEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { startTestEtcd, type TestEtcd } from "#test/support/etcd.ts";
import { aCreateVm, anImage } from "#test/support/store-fixtures.ts";
import { createTestVms } from "#test/support/test-vms.ts";
import { startUnixProxy, type UnixProxy } from "#test/support/unix-proxy.ts";
import { waitFor } from "#test/support/wait-for.ts";

let etcd: TestEtcd;
let proxy: UnixProxy;
/** Through the proxy. */
let shaky: KeyValueStore;
/** Directly, without the proxy. */
let steady: KeyValueStore;
let resumes = 0;

before(async () => {
  etcd = await startTestEtcd();
  assert.equal(etcd.endpoint.kind, "unix");
  const upstream = etcd.endpoint.kind === "unix" ? etcd.endpoint.path : "";
  proxy = await startUnixProxy(join(etcd.runDir, "proxy"), upstream);
  shaky = etcd.store({
    connection: etcd.connect({ kind: "unix", path: proxy.path }),
    timeoutMs: 3000,
    onWatchResume: () => resumes++,
  });
  steady = etcd.store();
});
after(async () => {
  await shaky.close();
  await proxy[Symbol.asyncDispose]();
  await etcd[Symbol.asyncDispose]();
});
beforeEach(() => {
  proxy.cutAfterBytes(undefined);
  proxy.mute(false);
  proxy.refuse(false);
});

test("a client that switches to another member uses it, although the first one is connected and hangs", async (context) => {
  const [hanging, other] = ["proxy", "other"].map((name) => unixEndpoint(join(etcd.runDir, name)));
  assert.ok(hanging !== undefined && other !== undefined);
  const connection = createEtcdConnection({ endpoints: [hanging, other] });
  context.after(() => connection.close());
  const maintenance = createEtcdMaintenance(connection);
  await maintenance.status();
  proxy.mute(true);
  await using relay = await startUnixProxy(endpointAddress(other), endpointAddress(etcd.endpoint));
  await connection.use(other);
  await maintenance.status();
  assert.equal(connection.endpoint, other);
  assert.equal(relay.accepted, 1);
});

test("a watch leaves a hanging member, even if a failed call left it first", async (context) => {
  const [hanging, other] = ["proxy", "other"].map((name) => unixEndpoint(join(etcd.runDir, name)));
  assert.ok(hanging !== undefined && other !== undefined);
  const connection = createEtcdConnection({ endpoints: [hanging, other] });
  context.after(() => connection.close());
  const store = etcd.store({ connection });
  const first = await writeSome("/left/", 0, 1);
  const changes = store.watch("/left/", first, context.signal)[Symbol.asyncIterator]();
  await changes.next();
  const startMs = performance.now();
  proxy.mute(true);
  await using _relay = await startUnixProxy(endpointAddress(other), endpointAddress(etcd.endpoint));
  connection.reportTrouble(hanging);
  await connection.use(other);
  await writeSome("/left/", 1, 1);
  const { value } = await changes.next();
  assert.equal(value?.events.length, 1);
  assert.ok(performance.now() - startMs < 10_000, "it does not wait until keepalive ends the connection");
});

test("a watch returns every change exactly once, although its connection breaks repeatedly", async () => {
  const total = 5000;
  const prefix = "/watched/";
  const first = await writeSome(prefix, 0, total / 2);
  const stopping = new AbortController();
  const seen: WatchEvent[] = [];
  const resumesBefore = resumes;
  // A response contains at most 1,000 revisions, about 200 kB here, so each connection receives about one.
  proxy.cutAfterBytes(300_000);
  const watching = (async () => {
    for await (const batch of shaky.watch(prefix, first, stopping.signal)) {
      seen.push(...batch.events);
      const last = batch.events.at(-1);
      if (last !== undefined) assert.equal(batch.revision, revisionOf(last));
    }
  })();
  await waitFor("some events through a link that breaks all the time", () => seen.length > 0);
  await writeSome(prefix, total / 2, total / 2, (written) => {
    if (written % 500 === 0) proxy.cut();
  });
  await waitFor("every change", () => seen.length >= total);
  stopping.abort();
  await watching;

  assert.deepEqual(
    seen.map((event) => (event.kind === "put" ? Buffer.from(event.entry.value).toString().trim() : "deleted")),
    Array.from({ length: total }, (_, index) => String(index)),
  );
  assert.ok(resumes - resumesBefore >= 5, `it was resumed ${resumes - resumesBefore} times`);
});

test("a broken connection does not split the changes of one large transaction", async () => {
  const prefix = "/large/";
  const value = new Uint8Array(10_000);
  const stopping = new AbortController();
  const batches: number[] = [];
  const { revision } = await steady.transact({ compare: [], success: [{ kind: "put", key: `${prefix}0`, value }] });
  for (let round = 0; round < 3; round++) {
    await steady.transact({
      compare: [],
      success: Array.from({ length: 100 }, (_, index) => ({ kind: "put", key: `${prefix}${index}`, value })),
    });
  }
  // Less than one transaction of 1 MB, but more than its beginning.
  proxy.cutAfterBytes(500_000);
  const accepted = proxy.accepted;
  const watching = (async () => {
    for await (const batch of shaky.watch(prefix, revision + 1n, stopping.signal)) batches.push(batch.events.length);
  })();
  await waitFor("three broken connections", () => proxy.accepted >= accepted + 3);
  assert.deepEqual(batches, []);
  proxy.cutAfterBytes(undefined);
  await waitFor("all transactions", () => batches.reduce((sum, count) => sum + count, 0) >= 300);
  stopping.abort();
  await watching;
  assert.ok(
    batches.every((count) => count % 100 === 0),
    batches.join(),
  );
  assert.equal(
    batches.reduce((sum, count) => sum + count, 0),
    300,
  );
});

test("reads go on over broken connections", async () => {
  await steady.transact({ compare: [], success: [{ kind: "put", key: "/read/a", value: Buffer.from("x") }] });
  for (let round = 0; round < 10; round++) {
    const reading = shaky.get("/read/a");
    proxy.cut();
    assert.equal(Buffer.from((await reading)?.value ?? []).toString(), "x");
  }
});

test("the result of a write whose response is lost is reported as unknown", async () => {
  await shaky.get("/any");
  proxy.mute(true);
  await assert.rejects(
    shaky.transact(
      { compare: [], success: [{ kind: "put", key: "/lost/a", value: Buffer.from("x") }] },
      { timeoutMs: 500 },
    ),
    hasCode("STORE_OUTCOME_UNKNOWN"),
  );
  await waitFor("the write behind the lost answer", async () => (await steady.get("/lost/a")) !== undefined);
  proxy.cut();
});

test("a call to a hanging member ends at its deadline, or when it is cancelled", async () => {
  await shaky.get("/any");
  proxy.mute(true);
  await assert.rejects(shaky.get("/any", { timeoutMs: 300 }), hasCode("STORE_UNAVAILABLE"));
  const controller = new AbortController();
  const reading = shaky.get("/any", { signal: controller.signal, timeoutMs: 60_000 });
  controller.abort();
  await assert.rejects(reading, hasCode("CANCELLED"));
  await assert.rejects(shaky.grantLease(5000, { timeoutMs: 300 }), hasCode("STORE_UNAVAILABLE"));
  proxy.cut();
});

test("a write that was never sent is reported as not done", async () => {
  proxy.refuse(true);
  proxy.cut();
  // The client has noticed that there is no connection, so it cannot send the next write.
  await assert.rejects(shaky.get("/unsent/a", { timeoutMs: 300 }), hasCode("STORE_UNAVAILABLE"));
  await assert.rejects(
    shaky.transact(
      { compare: [], success: [{ kind: "put", key: "/unsent/a", value: Buffer.from("x") }] },
      { timeoutMs: 500 },
    ),
    hasCode("STORE_UNAVAILABLE"),
  );
  assert.equal(await steady.get("/unsent/a"), undefined);
});

test("a write that waits for a connection is sent once there is one", async () => {
  proxy.refuse(true);
  proxy.cut();
  const writing = shaky.transact({ compare: [], success: [{ kind: "put", key: "/late/a", value: Buffer.from("x") }] });
  proxy.refuse(false);
  assert.equal((await writing).succeeded, true);
});

test("creating a VM succeeds and creates exactly one, although responses are lost", async () => {
  await createImageRepository(steady).create(anImage());
  let lost = 0;
  const lossy: KeyValueStore = {
    ...shaky,
    async transact(transaction, options) {
      // The first response for every VM is lost.
      const lose = lost === 0;
      proxy.mute(lose);
      try {
        return await shaky.transact(transaction, { ...options, timeoutMs: lose ? 300 : 3000 });
      } catch (error) {
        lost++;
        throw error;
      } finally {
        proxy.mute(false);
        if (lose) proxy.cut();
      }
    },
  };
  const vms = createTestVms(lossy);
  for (let round = 0; round < 5; round++) {
    lost = 0;
    const request = aCreateVm({ name: `vm-${round}`, operationId: `operation-${round}` });
    const { vm } = await vms.create(request);
    assert.equal(lost, 1);
    assert.equal(vm.value.name, `vm-${round}`);
    lost = 0;
    const stopped = await vms.changeIntent(vm.value.id, {
      operationId: `stop-${round}`,
      kind: "stop",
      force: false,
      caller: "",
      trace: undefined,
      timeMs: 1,
    });
    assert.equal(lost, 1);
    assert.deepEqual([stopped.vm.value.desiredState, stopped.vm.value.generation], ["stopped", 2]);
  }
  for (const kind of ["vms", "vm-names", "image-users"]) {
    assert.equal((await steady.range(`/blixard/v1/${kind}/`)).entries.length, 5, kind);
  }
});

test("a lease survives connections that break between renewals", async () => {
  const lease = await shaky.grantLease(2000);
  for (let round = 0; round < 5; round++) {
    const renewing = shaky.renewLease(lease.id);
    proxy.cut();
    assert.ok((await renewing).ttlMs >= 2000);
  }
  await shaky.revokeLease(lease.id);
});

/** Values are their numbers; resolves with the revision of the first. */
async function writeSome(
  prefix: string,
  start: number,
  count: number,
  onWritten?: (written: number) => void,
): Promise<bigint> {
  let first = 0n;
  for (let index = start; index < start + count; index++) {
    const { revision } = await steady.transact({
      compare: [],
      success: [{ kind: "put", key: `${prefix}${index % 100}`, value: Buffer.from(String(index).padEnd(120)) }],
    });
    if (index === start) first = revision;
    onWritten?.(index + 1);
  }
  return first;
}

function revisionOf(event: WatchEvent): bigint {
  return event.kind === "put" ? event.entry.modRevision : event.modRevision;
}

function hasCode(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof BlixardError && error.code === code;
}
