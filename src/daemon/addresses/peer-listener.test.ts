import assert from "node:assert/strict";
import { test } from "node:test";
import { parseConfig } from "#config/config.ts";
import { peerUrlOf } from "#store/etcd/member/peer-listener.ts";
import type { MachineAddresses } from "./advertised-address.ts";
import { planPeerListener } from "./peer-listener.ts";

const machine: MachineAddresses = {
  hostName: "host-1",
  defaultInterface: "eth0",
  addresses: { eth0: [{ address: "10.0.0.4", family: "IPv4", internal: false }] },
};

async function listenerFor(text: string) {
  const host = { hostName: "host-1", isRoot: true, workingDirectory: "/" };
  const { config } = parseConfig({ file: { path: "/node.toml", text }, environment: {}, host });
  const peers = await planPeerListener(config, machine);
  return peers === undefined ? undefined : [`${peers.host} ${peers.port}`, peerUrlOf(peers)];
}

test("members use the port next to the API's, unless another address is set", async () => {
  assert.deepEqual(await listenerFor('node.bind = "10.0.0.4:7001"'), ["10.0.0.4 7002", "https://10.0.0.4:7002"]);
  assert.deepEqual(await listenerFor('store.peer_bind = "127.0.0.2:9000"'), [
    "127.0.0.2 9000",
    "https://127.0.0.2:9000",
  ]);
});

test("a node that listens on its host name is reached at its address, which its certificate contains", async () => {
  assert.deepEqual(await listenerFor('node.bind = "localhost:7001"'), ["127.0.0.1 7002", "https://127.0.0.1:7002"]);
});

test("a node that listens on all addresses is reached at the machine's own", async () => {
  const everywhere = 'node = { bind = "0.0.0.0:7001", allow_insecure_bind = true }';
  assert.deepEqual(await listenerFor(everywhere), ["0.0.0.0 7002", "https://10.0.0.4:7002"]);
});

test("a node with a random port or an external store has no member for others", async () => {
  assert.equal(await listenerFor('node.bind = "127.0.0.1:0"'), undefined);
  assert.equal(await listenerFor('store.endpoints = ["http://10.0.0.9:2379"]'), undefined);
});
