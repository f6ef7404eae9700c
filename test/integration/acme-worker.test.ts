/** The jailed worker orders from Pebble. `acme.test.ts` has a whole node with its proxy. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { Secret } from "#base/secret.ts";
import { thumbprintOf } from "#certificate/account-key.ts";
import type { OrderFailure, OrderReport } from "#certificate/issuer.ts";
import { readCertificate } from "#certificate/read-certificate.ts";
import { type AcmeSettings, createWorkerIssuer } from "#certificate/worker-issuer.ts";
import { findCacheDir } from "#config/paths.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { freePort } from "#test/support/free-port.ts";
import { answerRateLimited, preparePebble, startPebbleFront } from "#test/support/pebble.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { DEADLINE_MS } from "#test/support/wait-for.ts";

const accountKey = createKeyPair().privateKeyPem;
const hmacKey = randomBytes(32).toString("base64url");
const responder = createServer(({ url = "", headers }, response) => {
  response.statusCode = headers.host?.startsWith("elsewhere.") === true ? 404 : 200;
  response.end(`${url.split("/").at(-1)}.${thumbprintOf(accountKey)}`);
}).listen(0, "127.0.0.1");
await once(responder, "listening");
const pebble = await preparePebble({ challenges: responder.address() as AddressInfo, bindings: { site: hmacKey } });
after(() => Promise.all([pebble[Symbol.asyncDispose](), responder[Symbol.asyncDispose]()]));
await pebble.start();
const runDir = await createTestFolder("blixard-acme-");

function order(changes: Partial<AcmeSettings> = {}, request = { accountKey, hosts: ["shop.example.com"] }) {
  const binding = { eabKeyId: "site", eabHmacKey: new Secret(hmacKey) };
  const settings = { ...pebble, ...binding, email: "admin@example.com", orderTimeoutMs: DEADLINE_MS, ...changes };
  const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };
  return createWorkerIssuer(settings, { tools, runDir }).order(request, new AbortController().signal);
}

function expectFailure({ result }: OrderReport, state: OrderFailure["state"], problem: RegExp): OrderFailure {
  assert.ok(result.state !== "issued");
  assert.match(result.problem, problem);
  assert.equal(result.state, state);
  return result;
}

test("an order proves all its names, and an account needs its external binding only once", async () => {
  // The first name is too long for a common name.
  const hosts = [`${"a".repeat(63)}.example.com`, "shop.example.com"];
  for (const changes of [{}, { eabHmacKey: undefined }]) {
    const { steps, result } = await order(changes, { accountKey, hosts });
    assert.ok(result.state === "issued", JSON.stringify(result));
    assert.deepEqual(readCertificate(result.chainPem, result.keyPem.reveal()).names, hosts);
    assert.equal(steps.map(({ name }) => name).join(), "account,order,validate,finalize");
  }
});

test("an authority that wants the binding in every request for the account gets it", async () => {
  using front = await startPebbleFront(pebble);
  front.demandsBinding = true;
  const { result } = await order({ directoryUrl: front.directoryUrl });
  assert.equal(result.state, "issued", JSON.stringify(result));
});

test("a new account without a binding is refused", async () => {
  const request = { accountKey: createKeyPair().privateKeyPem, hosts: ["shop.example.com"] };
  expectFailure(await order({ eabHmacKey: undefined }, request), "refused", /externalAccountRequired/);
});

test("a name that leads elsewhere is refused with the authority's reason", async () => {
  const report = await order({}, { accountKey, hosts: ["shop.example.com", "elsewhere.example.com"] });
  expectFailure(report, "refused", /unauthorized: .*elsewhere\.example\.com.*404/);
  assert.equal(report.steps.at(-1)?.name, "validate");
});

test("a server that is down, or that we do not trust, is unavailable", async () => {
  expectFailure(
    await order({ directoryUrl: `https://127.0.0.1:${await freePort()}/dir` }),
    "unavailable",
    /ECONNREFUSED/,
  );
  expectFailure(await order({ caFile: undefined }), "unavailable", /self-signed/);
});

test("a server that hangs is given up", async () => {
  using front = await startPebbleFront(pebble);
  front.onOrder = () => undefined;
  expectFailure(await order({ directoryUrl: front.directoryUrl, orderTimeoutMs: 1000 }), "unavailable", /within 1s/);
});

test("the worker reports how long a server asks us to wait, and does not wait itself", async () => {
  using front = await startPebbleFront(pebble);
  const { directoryUrl } = front;
  front.onOrder = (response) => answerRateLimited(response, "7200");
  assert.equal(expectFailure(await order({ directoryUrl }), "rate_limited", /too many/).retryAfterMs, 7_200_000);
  const inADay = new Date(Date.now() + 86_400_000).toUTCString();
  front.onOrder = (response) => response.writeHead(503, { "retry-after": inADay }).end("<h1>Maintenance</h1>");
  const { retryAfterMs = 0 } = expectFailure(await order({ directoryUrl }), "unavailable", /HTTP status 503$/);
  assert.equal(Math.round(retryAfterMs / 3_600_000), 24);
});
