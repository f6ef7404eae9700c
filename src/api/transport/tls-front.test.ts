import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { connect } from "node:tls";
import { messageOf } from "#base/errors.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { type CertifiedPeer, createTlsFront } from "./tls-front.ts";

function describe({ principal }: CertifiedPeer): string {
  try {
    return principal().kind;
  } catch (error) {
    return messageOf(error);
  }
}

test("a node that was refused because of a wrong clock is accepted soon after the clock was corrected", async () => {
  const cluster = await createTrustedCluster("c");
  const [server, client] = [await cluster.node("node-1"), await cluster.node("node-2")];
  let isClockWrong = true;
  const front = createTlsFront(
    {
      material: () => server,
      identify() {
        if (isClockWrong) throw new Error("expired");
        return { principal: () => ({ kind: "node", nodeId: "node-2" }) };
      },
      refusedLifetimeMs: 100,
    },
    [],
    createMemoryTelemetry().logger,
  );
  const listener = createServer((socket) => {
    socket.on("error", () => undefined);
    front(socket, (encrypted, certified) => void encrypted.on("error", () => undefined).write(describe(certified)));
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  const { port } = listener.address() as AddressInfo;
  const call = () =>
    connect({ ...clientTlsOptions(client, { clusterId: "c", now: () => Date.now() }), host: "127.0.0.1", port });

  const refused = call();
  assert.equal(String((await once(refused, "data"))[0]), "expired");
  isClockWrong = false;
  await once(refused, "close");
  const accepted = call();
  assert.equal(String((await once(accepted, "data"))[0]), "node");
  accepted.destroy();
  listener.close();
});
