/** The leader orders and renews certificates, while the authority and the nodes have faults. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { inspect } from "node:util";
import { CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { certificateExpirationTimestamp, certificateOrderFailing, certificateOrders } from "#gen/telemetry/metrics.ts";
import { assignedOf, certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { acmeAccountKey } from "#store/kv/keys.ts";
import { acmeAccountCodec } from "#store/records/codecs.ts";
import { readRecord } from "#store/writes/transaction-parts.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { makeCertificate, privatePartOf } from "#test/support/web-certificates.ts";
import { Secret } from "#base/secret.ts";
import { createSealingStore } from "#store/secret/sealing-store.ts";
import { createMemoryKeyring } from "#test/support/memory-keyring.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { MINUTE_MS } from "./backup-steps.ts";
import { type Scene, scenario, TRACED } from "./scene.ts";

const ONE = { nodes: 1, servers: 1 };
const SERVERS = { nodes: 3, servers: 3 };
const SHOP = { "blixard.project.name": "default", "blixard.certificate.name": "shop" };

function stepsIn(scene: Scene, lifetimeMs = 90 * 24 * 60 * MINUTE_MS) {
  const client = scene.client(CertificateService);
  const { authority } = scene.cluster;
  authority.lifetimeMs = lifetimeMs;
  const stored = (name = "shop", project = "default") =>
    assignedOf(scene.cluster.view().object(certificateKind, project, name) ?? assert.fail(`${name} is missing`));
  return {
    ...{ client, authority, stored },
    create: (name = "shop", project = "default") =>
      client.createCertificate({ name, project, spec: { hosts: [`${name}.example.com`] } }, TRACED),
    state: async () => (await client.getCertificate({ name: "shop" })).status?.state,
    untilOrder: (state: string) => scene.until(`the order to be ${state}`, () => stored().order?.state === state),
    secondsBetweenOrders: () =>
      authority.orders
        .slice(1)
        .map(({ timeMs }, index) => Math.round((timeMs - (authority.orders[index]?.timeMs ?? 0)) / 1000)),
    leader: async () => scene.machine((await scene.client(ClusterService).getClusterStatus({})).leaderNodeId),
  };
}

scenario("an order is part of its request's trace, and no answer, log or span has a key", async (scene) => {
  const { client, create, stored } = stepsIn(scene);
  const { telemetry } = scene;
  await scene.settle(create());
  const { served, servedKey, order } = stored();
  assert.equal(order?.traceId, createTrace.traceId);
  for (const name of ["certificate.order", "acme.nodes", "acme.order"])
    assert.deepEqual(
      telemetry.spansNamed(name).map(({ traceId }) => traceId),
      [createTrace.traceId],
    );
  await telemetry.collect();
  assert.equal(telemetry.value(certificateExpirationTimestamp, SHOP), timeFromMessage(served?.expiryTime) / 1000);
  assert.equal(telemetry.value(certificateOrders, { "blixard.certificate.order.result": "issued" }), 1);

  const name = "shop";
  const answers = [
    await client.getCertificate({ name }),
    await client.listCertificates({}),
    await client.updateCertificate({ name, labels: { team: "web" } }),
    await client.renewCertificate({ name }),
    await client.deleteCertificate({ name }),
  ];
  const { store } = scene.cluster;
  assert.equal((await readRecord(store, acmeAccountKey, acmeAccountCodec))?.value.keyPem, "", "it is encrypted");
  const { keyFile } = await scene.client(ClusterService).saveClusterKey({});
  const keyring = createMemoryKeyring(() => [new Secret(keyFile)]);
  const account = await readRecord(createSealingStore(store, keyring), acmeAccountKey, acmeAccountCodec);
  const shown = inspect([answers, telemetry.logs, telemetry.spans], { depth: null, maxArrayLength: null });
  assert.ok(served !== undefined && shown.includes(served.fingerprint));
  for (const key of [servedKey, account?.value.keyPem ?? ""]) assert.ok(!shown.includes(privatePartOf(key)));
});

scenario("a short certificate is renewed after two thirds of its time, with a new key", ONE, async (scene) => {
  const { create, stored, secondsBetweenOrders } = stepsIn(scene, 90_000);
  await scene.settle(create());
  const { servedKey } = stored();
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual(
    secondsBetweenOrders().map((seconds) => seconds >= 60 && seconds <= 63),
    [true, true, true],
  );
  assert.notEqual(stored().servedKey, servedKey);
});

scenario("the old certificate serves while its successors are bad or do not come", ONE, async (scene) => {
  const { authority, create, stored, state, untilOrder } = stepsIn(scene, 3 * MINUTE_MS);
  await scene.settle(create());
  const { served, servedKey } = stored();
  authority.fault = "wrong_name";
  await untilOrder("refused");
  assert.match(stored().order?.problem ?? "", /does not cover shop.example.com/);
  authority.fault = "hangs";
  for (const wanted of ["valid", "expiring", "expired"])
    await scene.until(wanted, async () => (await state()) === wanted);
  assert.partialDeepStrictEqual(stored(), { served, servedKey });
  await scene.telemetry.collect();
  assert.equal(scene.telemetry.value(certificateOrderFailing, SHOP), 1);
  authority.fault = undefined;
  await untilOrder("issued");
  await scene.telemetry.collect();
  assert.deepEqual([await state(), scene.telemetry.value(certificateOrderFailing, SHOP)], ["valid", 0]);
});

scenario("the pauses after outages and after refusals double apart, and a user can end one", ONE, async (scene) => {
  const { authority, client, create, state, secondsBetweenOrders } = stepsIn(scene);
  authority.fault = { state: "unavailable", problem: "it is down" };
  await create();
  await scene.until("three orders", () => authority.orders.length === 3);
  authority.fault = { state: "refused", problem: "the name has no address" };
  await scene.pass(8 * MINUTE_MS);
  assert.deepEqual(secondsBetweenOrders(), [7, 12, 22, 62, 122, 242]);
  authority.fault = undefined;
  await scene.settle(client.renewCertificate({ name: "shop" }));
  assert.equal(await state(), "valid");
});

scenario("neither a new leader nor a user shortens the wait of a rate limit", SERVERS, async (scene) => {
  const { authority, client, create, leader, untilOrder, secondsBetweenOrders } = stepsIn(scene);
  authority.fault = { state: "rate_limited", problem: "too many orders", retryAfterMs: 4 * MINUTE_MS };
  await scene.settle(create());
  authority.fault = undefined;
  await client.renewCertificate({ name: "shop" });
  (await leader()).powerOff();
  await untilOrder("issued");
  assert.deepEqual(secondsBetweenOrders(), [242]);
});

scenario("a new leader repeats an interrupted order with the same account", SERVERS, async (scene) => {
  const { authority, create, leader, untilOrder } = stepsIn(scene);
  authority.fault = "hangs";
  await scene.settle(create());
  authority.fault = undefined;
  (await leader()).powerOff();
  await untilOrder("issued");
  assert.deepEqual(
    [authority.orders.length, new Set(authority.orders.map(({ thumbprint }) => thumbprint)).size],
    [2, 1],
  );
});

scenario("the authority is asked only when a slow node can answer it", { nodes: 2, servers: 1 }, async (scene) => {
  const { authority, create, leader, state } = stepsIn(scene);
  scene.otherThan(await leader()).pauseDaemon(4000);
  await create();
  await scene.pass(3000);
  assert.equal(authority.orders.length, 0);
  await scene.pass();
  assert.deepEqual([authority.orders.length, await state()], [1, "valid"]);
});

scenario(
  "the authority is not asked while no node answers, and one good node is enough",
  { nodes: 2 },
  async (scene) => {
    const { authority, create, untilOrder } = stepsIn(scene);
    const broken = scene.machines.map(({ daemon }) =>
      mock.method(daemon?.networks ?? assert.fail(), "probeChallenges", async () => "another program has the port"),
    );
    await create();
    await untilOrder("unanswered");
    assert.equal(authority.orders.length, 0);
    broken[0]?.mock.restore();
    await scene.until("an order", () => authority.orders.length > 0);
  },
);

scenario("a project with many orders uses only its own share", ONE, async (scene) => {
  const { authority, create, stored } = stepsIn(scene);
  await scene.client(ProjectService).createProject({ name: "busy" });
  for (let index = 10; index < 35; index++) await create(`site-${index}`, "busy");
  await create();
  await scene.until("the other project's certificate", () => stored().served, { limitMs: 4000 });
  await scene.pass(2 * MINUTE_MS);
  assert.equal(authority.orders.length, 21);
  assert.match(stored("site-34", "busy").obstacle, /has used its 20 orders/);
  await scene.pass(60 * MINUTE_MS);
  assert.partialDeepStrictEqual(stored("site-34", "busy"), { obstacle: "", order: { state: "issued" } });
});

scenario("a given certificate serves until an ordered one arrives, and new names end an order", ONE, async (scene) => {
  const { authority, client, stored } = stepsIn(scene);
  const hosts = ["shop.example.com", "www.example.com"];
  const { chainPem: chain, keyPem: key } = await makeCertificate({ names: hosts });
  await scene.settle(client.createCertificate({ name: "shop", spec: { chain, key, hosts: hosts.slice(1) } }));
  assert.equal(authority.orders.length, 0);
  authority.fault = "hangs";
  await scene.settle(client.updateCertificate({ name: "shop", resetFields: ["chain", "key"] }));
  assert.partialDeepStrictEqual(stored(), { servedKey: key, order: { state: "running" } });
  authority.fault = undefined;
  await scene.settle(client.updateCertificate({ name: "shop", spec: { hosts } }));
  assert.partialDeepStrictEqual(stored(), { served: { names: hosts }, order: { state: "issued" } });
  assert.notEqual(stored().servedKey, key);
});

scenario("a pause that was stored by a clock far ahead does not count", ONE, async (scene) => {
  const { authority, create, untilOrder } = stepsIn(scene);
  const machine = scene.otherThan();
  authority.fault = { state: "unavailable", problem: "it is down" };
  machine.stepClock(10_000 * MINUTE_MS);
  await scene.settle(create());
  authority.fault = undefined;
  machine.stepClock(-10_000 * MINUTE_MS);
  await untilOrder("issued");
});
