import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { BlixardError } from "#model/errors.ts";
import { createTunnelGate } from "./node-tunnels.ts";

test("a tunnel ends when its certificate is no longer accepted, unless it is only checked once", async () => {
  const gate = createTunnelGate();
  let isExpired = false;
  function principal() {
    if (isExpired) throw new BlixardError("CERTIFICATE_INVALID", "the certificate has expired");
    return { kind: "node", nodeId: "node-1" } as const;
  }
  const open = (isCheckedOnce: boolean): Promise<Socket> =>
    new Promise((accept) => {
      gate.admit({ protocol: "test", isCheckedOnce, accept }, new Socket(), new Socket().destroy(), { principal });
    });
  const [port, diskCopy] = [await open(false), await open(true)];
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [false, false]);
  isExpired = true;
  gate.recheck();
  assert.deepEqual([port.destroyed, diskCopy.destroyed], [true, false]);
});
