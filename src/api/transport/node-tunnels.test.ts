import assert from "node:assert/strict";
import { once } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createGuestTarget } from "#peer/guest-tunnel.ts";
import { createTunnelGate, type NodeTunnels } from "./node-tunnels.ts";

test("a tunnel ends when its certificate is no longer accepted, also if it carries the requests of a disk copy", async () => {
  const gate = createTunnelGate();
  let isExpired = false;
  function principal() {
    if (isExpired) throw new BlixardError("CERTIFICATE_INVALID", "the certificate has expired");
    return { kind: "node", nodeId: "node-1" } as const;
  }
  const open = (tunnels: Omit<NodeTunnels, "accept">): Promise<Socket> =>
    new Promise((accept) => {
      gate.admit({ ...tunnels, accept }, new Socket(), new Socket().destroy(), { principal });
    });
  const port = await open({ protocol: "test" });
  const diskCopy = await open(createGuestTarget(() => Promise.reject(new Error("not used"))));
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [false, false]);
  isExpired = true;
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [true, true]);
});

test("a node whose key no server has checked gets no tunnel, because it may have been removed", async () => {
  const encrypted = new Socket();
  const holder = { principal: () => assert.fail("no server answers"), uncheckedNodeId: () => "node-1" };
  createTunnelGate().admit(
    { protocol: "test", accept: () => assert.fail("accepted") },
    encrypted,
    new Socket(),
    holder,
  );
  await once(encrypted, "close");
});
