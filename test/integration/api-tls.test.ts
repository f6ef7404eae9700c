import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { request as httpsRequest } from "node:https";
import { test, type TestContext } from "node:test";
import { connect as connectTls } from "node:tls";
import type { Principal } from "#model/access/principal.ts";
import { Secret } from "#base/secret.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { createCertificateRequest } from "#trust/x509.ts";
import { startApi, type ApiFixture } from "#test/support/api-server.ts";
import { callPlain } from "#test/support/http-calls.ts";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import type { MemoryLogRecord } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

// A self-signed certificate, used as the cluster's authority, the server and the client.
const own = { cert: loopbackCertificate, key: loopbackKey, ca: loopbackCertificate };
const material = { certificatePem: own.cert, privateKeyPem: new Secret(own.key), authoritiesPem: own.ca };
const listVms = "/blixard.v1.VmService/ListVms";
const createVm = "/blixard.v1.VmService/CreateVm";

function startTlsApi(context: TestContext, principal: () => Principal): Promise<ApiFixture> {
  return startApi(context, { tls: { material: () => material, identify: () => ({ principal }) } });
}

interface Answer {
  readonly status: number;
  readonly text: string;
}

function post(
  address: string,
  path: string,
  options: { readonly cert?: string; readonly key?: string },
): Promise<Answer> {
  const [host, port] = address.split(":");
  return new Promise((resolve, reject) => {
    const headers = { "content-type": "application/json" };
    httpsRequest({ host, port, path, method: "POST", headers, ca: own.ca, agent: false, ...options }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (piece: string) => (text += piece));
      response.on("end", () => resolve({ status: response.statusCode ?? 0, text }));
    })
      .on("error", reject)
      .end("{}");
  });
}

/** A refusal is recorded after its answer. */
function auditRecord({ logs }: ApiFixture["telemetry"]): Promise<MemoryLogRecord> {
  return waitFor("the audit record", () => logs.find(({ eventName }) => eventName === "blixard.audit"));
}

test("one port serves users with certificates over TLS, and scripts with the token over HTTP", async (context) => {
  const { addresses, token } = await startTlsApi(context, () => ({ kind: "user", name: "ada", role: "viewer" }));
  assert.equal((await post(addresses.tcp, listVms, own)).status, 200);
  const plain = await callPlain(addresses.tcp, {
    method: listVms.slice(1),
    headers: { authorization: `Bearer ${token}` },
  });
  assert.equal(plain.status, 200);
});

test("a login or a join over plain HTTP is refused, and leaves its token unused", async (context) => {
  const { addresses, token: ownToken, cache } = await startApi(context, { trust: true });
  const owner = { authorization: `Bearer ${ownToken}` };
  const callJson = (method: string, body: object, headers = {}) =>
    callPlain(addresses.tcp, { method, body: JSON.stringify(body), headers });
  const created = await callJson("blixard.v1.AccessService/CreateToken", { role: "CALLER_ROLE_ADMIN" }, owner);
  const [token] = /blx1[\w.-]+/.exec(String(created.body)) ?? assert.fail(String(created.body));
  const certificateRequest = await createCertificateRequest(createKeyPair().privateKeyPem);
  const login = { token, certificateRequest, proposedName: "ada" };
  for (const method of ["v1.AccessService/Login", "v1.AccessService/MoveLogin", "node.v1.MembershipService/Join"]) {
    for (const headers of [{}, owner]) {
      const { status, body } = await callJson(`blixard.${method}`, login, headers);
      assert.deepEqual([status, body.includes("must use TLS")], [401, true], method);
    }
  }
  assert.equal(cache.snapshot().users.size, 0);
  assert.equal((await callJson("grpc.health.v1.Health/Check", {})).status, 200);
});

test("gRPC works over TLS", async (context) => {
  const { addresses } = await startTlsApi(context, () => ({ kind: "user", name: "ada", role: "viewer" }));
  const session = connectHttp2(`https://${addresses.tcp}`, own);
  context.after(() => session.destroy());
  const stream = session.request({ ":method": "POST", ":path": listVms, "content-type": "application/json" });
  const status = new Promise((resolve, reject) => {
    stream.on("response", (headers) => resolve(headers[":status"]));
    stream.on("error", reject);
    session.on("error", reject);
  });
  stream.end("{}");
  assert.equal(await status, 200);
});

test("streams of many nodes stay open, and users are still served", async (context) => {
  let nodes = 0;
  const { addresses, token } = await startApi(context, {
    tls: {
      material: () => material,
      identify() {
        const nodeId = `node-${++nodes}`;
        return { principal: () => ({ kind: "node", nodeId }) };
      },
    },
    limits: { maximumConnections: 2, maximumCalls: 4, maximumStreamingCalls: 2 },
  });
  const headers = {
    ":method": "POST",
    ":path": "/blixard.node.v1.ControlPlaneService/WatchAssignments",
    "content-type": "application/grpc",
  };
  for (let node = 0; node < 20; node++) {
    const session = connectHttp2(`https://${addresses.tcp}`, own);
    context.after(() => session.destroy());
    const stream = session.request(headers);
    stream.on("error", () => undefined);
    stream.end(Buffer.alloc(5));
    const [answer] = (await once(stream, "response")) as [Record<string, unknown>];
    assert.deepEqual([answer[":status"], answer["grpc-status"]], [200, undefined]);
  }
  const authorization = `Bearer ${token}`;
  const plain = await callPlain(addresses.tcp, { method: listVms.slice(1), headers: { authorization } });
  assert.equal(plain.status, 200);
});

test("a caller without the role is refused, counted and recorded; a new role applies at once", async (context) => {
  let role: "viewer" | "operator" = "viewer";
  const { addresses, telemetry } = await startTlsApi(context, () => ({ kind: "user", name: "ada", role }));
  const denied = await post(addresses.tcp, createVm, own);
  assert.equal(denied.status, 403);
  assert.match(denied.text, /user ada/);
  const record = await auditRecord(telemetry);
  assert.equal(record.attributes["blixard.audit.outcome"], "denied");
  assert.equal(record.attributes["blixard.audit.caller"], "user ada");
  role = "operator";
  assert.equal((await post(addresses.tcp, createVm, own)).status, 400, "refused for its content now");
});

test("callers without a certificate get a hint, and health checks need none", async (context) => {
  const { addresses } = await startTlsApi(context, () => ({ kind: "anonymous" }));
  const refused = await post(addresses.tcp, listVms, {});
  assert.equal(refused.status, 401);
  assert.match(refused.text, /blixard login/);
  assert.equal((await post(addresses.tcp, "/grpc.health.v1.Health/Check", {})).status, 200);
});

test("a caller with a wrong certificate gets the reason, and is recorded", async (context) => {
  const { addresses, telemetry } = await startApi(context, {
    tls: {
      material: () => material,
      identify() {
        throw new Error("the certificate is of another cluster");
      },
    },
  });
  const refused = await post(addresses.tcp, listVms, own);
  assert.equal(refused.status, 401);
  assert.match(refused.text, /the certificate is of another cluster/);
  const record = await auditRecord(telemetry);
  assert.equal(record.attributes["blixard.audit.outcome"], "denied");
  assert.equal(record.attributes["blixard.audit.detail"], "the certificate is of another cluster");
  assert.equal((await post(addresses.tcp, "/grpc.health.v1.Health/Check", {})).status, 200, "others are served");
});

test("a client that speaks only TLS 1.2 is refused, also after the certificates were renewed", async (context) => {
  let current = material;
  const { addresses } = await startApi(context, {
    tls: { material: () => current, identify: () => ({ principal: () => ({ kind: "anonymous" }) }) },
  });
  const [host = "", port] = addresses.tcp.split(":");
  const handshake = (maxVersion: "TLSv1.2" | "TLSv1.3"): Promise<string | null> =>
    new Promise((resolve, reject) => {
      const socket = connectTls({ host, port: Number(port), ca: own.ca, maxVersion }, () => {
        resolve(socket.getProtocol());
        socket.destroy();
      });
      socket.on("error", reject);
    });
  await assert.rejects(handshake("TLSv1.2"));
  current = { ...material };
  await assert.rejects(handshake("TLSv1.2"));
  assert.equal(await handshake("TLSv1.3"), "TLSv1.3");
});

test("new connections get the node's newest certificate, also if it was renewed during the start", async (context) => {
  const cluster = await createTrustedCluster("c");
  let current = await cluster.node("node-1");
  const starting = startApi(context, {
    tls: { material: () => current, identify: () => ({ principal: () => ({ kind: "anonymous" }) }) },
  });
  current = await cluster.node("node-1");
  const [host = "", port] = (await starting).addresses.tcp.split(":");
  const isShown = async (): Promise<boolean> => {
    const socket = connectTls({ host, port: Number(port), ca: current.authoritiesPem });
    await once(socket, "secureConnect");
    const { raw } = socket.getPeerCertificate();
    socket.destroy();
    return raw.equals(new X509Certificate(current.certificatePem).raw);
  };
  assert.equal(await isShown(), true);
  current = await cluster.node("node-1");
  assert.equal(await isShown(), true);
});
