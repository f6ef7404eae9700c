/** Uses an existing etcd over TCP, with and without TLS, and with an endpoint that is down. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { BlixardError, causeChain } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createEtcdConnection, type EtcdConnectionOptions } from "#store/etcd/client/connection.ts";
import { parseEtcdEndpoint } from "#store/etcd/client/endpoint.ts";
import { createEtcdKeyValueStore } from "#store/etcd/client/etcd-key-value-store.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { startExternalEtcd } from "#test/support/external-etcd.ts";
import { loopbackCertificate } from "#test/support/loopback-certificate.ts";

async function startEtcd(t: TestContext, scheme: "http" | "https"): Promise<number> {
  const etcd = await startExternalEtcd(scheme);
  t.after(() => etcd[Symbol.asyncDispose]());
  return etcd.port;
}

function open(t: TestContext, options: EtcdConnectionOptions): KeyValueStore {
  const connection = createEtcdConnection(options);
  const store = createEtcdKeyValueStore({
    connection,
    clock: createSystemClock(),
    random: Math.random,
    timeoutMs: 3000,
  });
  t.after(() => store.close());
  return store;
}

const put = { kind: "put", key: "/a", value: Buffer.from("x") } as const;

test("a plain endpoint serves", async (t) => {
  const port = await startEtcd(t, "http");
  const store = open(t, { endpoints: [parseEtcdEndpoint(`http://localhost:${port}`)] });
  assert.equal((await store.transact({ compare: [], success: [put] })).succeeded, true);
  assert.notEqual(await store.get("/a"), undefined);
});

test("one working endpoint is enough", async (t) => {
  const port = await startEtcd(t, "http");
  // Nothing listens on port 1.
  for (const endpoints of [
    ["http://127.0.0.1:1", `http://127.0.0.1:${port}`],
    [`http://127.0.0.1:${port}`, "http://127.0.0.1:1"],
  ]) {
    const store = open(t, { endpoints: endpoints.map(parseEtcdEndpoint) });
    assert.equal((await store.transact({ compare: [], success: [put] })).succeeded, true);
  }
});

test("TLS works with names and addresses, and only with a trusted certificate", async (t) => {
  const port = await startEtcd(t, "https");
  const tls = { certificateAuthorities: loopbackCertificate };
  for (const host of ["localhost", "127.0.0.1"]) {
    const store = open(t, { endpoints: [parseEtcdEndpoint(`https://${host}:${port}`)], tls });
    assert.equal((await store.transact({ compare: [], success: [put] })).succeeded, true, host);
  }
  const distrustful = open(t, { endpoints: [parseEtcdEndpoint(`https://127.0.0.1:${port}`)] });
  await assert.rejects(distrustful.get("/a", { timeoutMs: 1000 }), isUnavailable);
});

test("the error names an endpoint on which nothing listens", async (t) => {
  const store = open(t, { endpoints: [parseEtcdEndpoint("http://127.0.0.1:1")] });
  await assert.rejects(
    store.get("/a", { timeoutMs: 300 }),
    (error) => isUnavailable(error) && causeChain(error).some((message) => message.includes("http://127.0.0.1:1")),
  );
});

function isUnavailable(error: unknown): boolean {
  return error instanceof BlixardError && error.code === "STORE_UNAVAILABLE";
}
