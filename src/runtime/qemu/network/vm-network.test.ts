import assert from "node:assert/strict";
import { connect, createServer, type AddressInfo } from "node:net";
import { describe, it } from "node:test";
import fc from "fast-check";
import { findCacheDir } from "#config/paths.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import { guestMacAddress, tapNameOf } from "#network/guest-interface.ts";
import { ensureNetwork, type VmNetworkPlan } from "./vm-network.ts";

const tools = { path: process.env["PATH"] ?? "", cacheDir: findCacheDir(process.env) };

function publish(ports: readonly PublishedPort[], isArriving = false): Promise<VmNetworkPlan> {
  return ensureNetwork({
    vmId: "vm-1",
    spec: { kind: "user", ports, egress: false },
    ownPorts: [{ protocol: "tcp", first: 7002, last: 7002, purpose: "the store" }],
    isArriving,
    tools,
    isRoot: true,
    user: { uid: 7, gid: 8 },
  });
}

const anyPort = (protocol: "tcp" | "udp"): PublishedPort => ({
  hostAddress: "127.0.0.1",
  hostPort: 0,
  guestPort: 80,
  protocol,
});

describe("a VM's network", () => {
  it("has a MAC address and an interface name that never change", () => {
    fc.assert(
      fc.property(fc.uuid(), (vmId) => {
        assert.match(guestMacAddress(vmId), /^52(:[0-9a-f]{2}){5}$/);
        assert.match(tapNameOf(vmId), /^blx[0-9a-f]{12}$/);
        assert.equal(guestMacAddress(vmId), guestMacAddress(vmId));
      }),
    );
  });

  it("has a MAC address of its own among many VMs", () => {
    const count = 20_000;
    const addresses = new Set(Array.from({ length: count }, (_, index) => guestMacAddress(`vm-${index}`)));
    assert.equal(addresses.size, count);
  });

  it("is not held up by clients that already try its ports", async () => {
    const { publishedPorts } = await publish([anyPort("tcp")]);
    const [port = assert.fail()] = publishedPorts;
    for (let attempt = 0; attempt < 50; attempt++) {
      // A name must be looked up, and the first port stays open meanwhile.
      const publishing = publish([port, { ...anyPort("tcp"), hostAddress: "localhost" }]);
      const client = connect(port.hostPort, port.hostAddress).on("error", () => {});
      await publishing;
      client.destroy();
    }
  });

  it("selects a free port for each one that is not set", async () => {
    const { publishedPorts, needsHostNetwork } = await publish([anyPort("tcp"), anyPort("tcp"), anyPort("udp")]);
    assert.equal(needsHostNetwork, true);
    assert.ok(publishedPorts.every((port) => port.hostPort > 0));
    assert.equal(new Set(publishedPorts.map((port) => `${port.protocol}${port.hostPort}`)).size, 3);
  });

  it("refuses a port that is in use, by name, and releases the others", async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const hostPort = (server.address() as AddressInfo).port;
    const refused = publish([anyPort("tcp"), { ...anyPort("tcp"), hostPort }]);
    await assert.rejects(refused, { code: "PORT_TAKEN", message: new RegExp(`127.0.0.1:${hostPort}/tcp`) });
    server.close();
  });

  it("cannot reach the host's network if it publishes no ports", async () => {
    const { needsHostNetwork, network } = await publish([]);
    assert.equal(needsHostNetwork, false);
    assert.equal(network?.kind, "user");
  });

  it("cannot use a bridge without root", async () => {
    const spec = { kind: "bridge", bridge: "br0", macAddress: undefined } as const;
    const refused = ensureNetwork({ vmId: "vm-1", spec, ownPorts: [], tools, isRoot: false, user: undefined });
    await assert.rejects(refused, { code: "HYPERVISOR_FAILED", message: /only root/ });
  });
});

it("never gives a guest a port of the node, even while the node does not use it", async () => {
  for (const isArriving of [false, true]) {
    const refused = publish([{ ...anyPort("tcp"), hostPort: 7002 }], isArriving);
    await assert.rejects(refused, { code: "PORT_TAKEN", message: /7002\/tcp is reserved for the store/ });
  }
});
