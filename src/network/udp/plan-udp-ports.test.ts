import assert from "node:assert/strict";
import { test } from "node:test";
import { aMember, aNetwork, aService } from "#test/support/network-scene.ts";
import { planUdpPorts } from "./plan-udp-ports.ts";

test("datagrams avoid the VMs of a silent node, unless the service has no others", () => {
  const published = { hostAddress: "0.0.0.0", hostPort: 5001 };
  const ports = [{ protocol: "udp", port: 7, targetPort: 7, published } as const];
  const services = new Map([["echo", { ...aService("echo", { address: "10.9.255.1" }), ports }]]);
  const members = new Map(
    ["11", "12"].map((id) => [id, aMember(id, { address: `10.9.0.${id}`, nodeId: id, serviceIds: ["echo"] })]),
  );
  const without = (...nodeIds: string[]) =>
    planUdpPorts({ network: aNetwork(), services, members, blockedNodeIds: new Set(nodeIds) })[0]?.members;
  assert.deepEqual(without("11"), ["10.9.0.12"]);
  assert.deepEqual(without("11", "12"), ["10.9.0.11", "10.9.0.12"]);
});
