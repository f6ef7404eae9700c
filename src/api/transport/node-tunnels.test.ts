import assert from "node:assert/strict";
import { once } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import type { TLSSocket } from "node:tls";
import { BlixardError } from "#base/errors.ts";
import { createGuestTarget } from "#peer/guest-tunnel.ts";
import { createTunnelGate } from "./node-tunnels.ts";

const socketFor = (alpnProtocol: string) => Object.assign(new Socket(), { alpnProtocol }) as TLSSocket;

test("a tunnel ends when its certificate is no longer accepted, also if it carries the requests of a disk copy", async () => {
  const guests = createGuestTarget(() => Promise.reject(new Error("not used")));
  let onAccepted = (_socket: Socket): void => undefined;
  const accept = (socket: Socket): void => onAccepted(socket);
  const gate = createTunnelGate([
    { protocol: "test", accept },
    { ...guests, accept },
  ]);
  let isExpired = false;
  function principal() {
    if (isExpired) throw new BlixardError("CERTIFICATE_INVALID", "the certificate has expired");
    return { kind: "node", nodeId: "node-1" } as const;
  }
  const open = (protocol: string): Promise<Socket> =>
    new Promise((resolve) => {
      onAccepted = resolve;
      gate.admit(socketFor(protocol), new Socket().destroy(), { principal });
    });
  const port = await open("test");
  const diskCopy = await open(guests.protocol);
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [false, false]);
  isExpired = true;
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [true, true]);
});

test("a node whose key no server has checked gets no tunnel, because it may have been removed", async () => {
  const encrypted = socketFor("test");
  const holder = { principal: () => assert.fail("no server answers"), uncheckedNodeId: () => "node-1" };
  const gate = createTunnelGate([{ protocol: "test", accept: () => assert.fail("accepted") }]);
  gate.admit(encrypted, new Socket(), holder);
  await once(encrypted, "close");
});
