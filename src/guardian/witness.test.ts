import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { test } from "node:test";
import { witnessPortOf } from "#model/cluster/guest-lease.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createLeaseKey } from "./lease-key.ts";
import { createWitness, createWitnessCaller } from "./witness.ts";
import { createWitnessRecord } from "./witness-record.ts";

const HOST = "127.0.0.1";
const newKey = () => createLeaseKey(generateKeyPairSync("x25519").privateKey);

/** Returns a socket, and the API port whose witness would need that socket's port. */
async function takePort() {
  const socket = createSocket("udp4").bind(0, HOST);
  await once(socket, "listening");
  const { port } = socket.address();
  return { socket, apiPort: port - witnessPortOf(0) };
}

test("a witness that has its port renews the lease from the time of the question, and measures the silence", async (context) => {
  let nowMs = 0;
  const options = { readUptimeMs: () => nowMs, log: context.mock.fn() };
  const { socket, apiPort } = await takePort();
  const [witnessKey, key] = [newKey(), newKey()];
  const witness = createWitness({ ...options, key: witnessKey });
  const witnessedNodes = [{ id: "node-2", key: key.publicKey, isUnsigned: false }];
  const lease = { bind: { host: HOST, port: apiPort }, witnessKeys: {}, witnessedNodes };
  context.after(() => witness.close());
  witness.follow(lease);
  await waitFor("the failure", () => options.log.mock.callCount() > 0);
  nowMs += 60_000;
  assert.equal(witness.silenceMsOf("node-2", false), 0, "the owner of the port may have answered");

  await socket[Symbol.asyncDispose]();
  witness.follow(lease);
  const confirmed: (readonly [string, number])[] = [];
  const fence = { confirm: (...answer: [string, number]) => void confirmed.push(answer), hasEnded: () => false };
  const caller = createWitnessCaller({ ...options, key, fence, isWanted: () => true });
  context.after(() => caller.close());
  const mute = await takePort();
  context.after(() => mute.socket.close());
  const [address, absent] = [`${HOST}:${apiPort}`, `${HOST}:${mute.apiPort}`];
  caller.follow({ nodeId: "node-2", witnesses: [address, absent], witnessKeys: { [address]: witnessKey.publicKey } });
  await waitFor("an answer", () => (caller.ask(), confirmed.length > 0));
  assert.deepEqual([confirmed[0], witness.isNeeded()], [[address, 60_000], true]);

  nowMs += 15_000;
  assert.ok(caller.listSilent().includes(absent));
  assert.equal(witness.silenceMsOf("node-3", false), 15_000);
});

test("a witness counts from its last answer, and gives none while its daemon refuses the node", () => {
  let nowMs = 0;
  const record = createWitnessRecord(() => nowMs);
  nowMs = 20_000;
  assert.equal(record.admit("node-2"), true);
  nowMs += 1000;
  assert.equal(record.silenceMsOf("node-2", true), 1000);
  nowMs += 1000;
  assert.deepEqual([record.admit("node-2"), record.silenceMsOf("node-2", true)], [false, 2000]);
  nowMs += 15_000;
  assert.deepEqual([record.isNeeded(), record.admit("node-2")], [false, true]);
});
