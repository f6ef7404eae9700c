import assert from "node:assert/strict";
import { test } from "node:test";
import { aNetwork, aService } from "#test/support/network-scene.ts";
import { type AddressUse, planWantedAddresses } from "./plan-wanted-addresses.ts";

const address = "192.0.2.50";
const uses = (["tcp", "https", "udp"] as const).map((protocol): AddressUse => ({
  address,
  protocol,
  port: 443,
  network: aNetwork(),
  service: aService(protocol, { address: "10.9.255.1" }),
}));

test("silent VMs behind the proxy do not take an address away from a UDP service", () => {
  assert.deepEqual(
    planWantedAddresses(uses, () => false),
    [{ address, carriers: ["proxy", "relay"], tcpPorts: [443], serviceIds: [] }],
  );
});

test("a port that cannot be opened does not take an address away from the others", () => {
  assert.deepEqual(
    planWantedAddresses(uses, ({ protocol }) => protocol === "udp"),
    [{ address, carriers: ["proxy"], tcpPorts: [443], serviceIds: ["tcp", "https"] }],
  );
  assert.deepEqual(
    planWantedAddresses(uses, () => true),
    [{ address, carriers: [], tcpPorts: [], serviceIds: [] }],
  );
});
