import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { describe, it } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isConnected, waitForPort } from "./port-watch.ts";

/** Like passt: it accepts every connection, and the test decides what the guest does with it. */
async function createForwarder() {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket.on("error", () => undefined)));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port: hostPort } = server.address() as AddressInfo;
  return {
    port: { hostAddress: "127.0.0.1", hostPort, guestPort: 80, protocol: "tcp" } as const,
    nextConnection: (index: number) => waitFor(`connection ${index}`, () => sockets[index]),
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, "close");
    },
  };
}

describe("a port of a guest", () => {
  it("is not ready while its forwarder closes connections, even with a delay", async () => {
    await using forwarder = await createForwarder();
    const clock = createManualClock();
    let isReady = false;
    const describeNetwork = async (): Promise<string> => "";
    const ready = waitForPort({ port: forwarder.port, clock, describeNetwork }, new AbortController().signal);
    void ready.then(() => (isReady = true));

    const unanswered = await forwarder.nextConnection(0);
    await clock.advance(10_500);
    unanswered.destroy();
    await moveOnUntil(clock, () => forwarder.nextConnection(1));
    await clock.advance(10_100);
    assert.equal(isReady, false, "the guest may not have answered yet");
    await clock.advance(2_000);
    await ready;
  });

  it("is recognized from the state of QEMU's connections to the guest", () => {
    const network = (state: string): string =>
      [
        "Hub -1 (net0):",
        "  Protocol[State]    FD  Source Address  Port   Dest. Address  Port RecvQ SendQ",
        `  TCP[${state}]       31       127.0.0.1 41865       10.0.2.15    80     0     0`,
        "  TCP[HOST_FORWARD]  12       127.0.0.1 41865       10.0.2.15    80     0     0",
        "  TCP[ESTABLISHED]   33       127.0.0.1  2222       10.0.2.15    22     0     0",
      ].join("\r\n");
    assert.equal(isConnected(network("SYN_SENT"), 80), false);
    assert.equal(isConnected(network("ESTABLISHED"), 80), true);
    assert.equal(isConnected(network("CLOSE_WAIT"), 80), true);
  });
});

/** The end of a connection arrives by the system's clock, and the next attempt by the test's. */
async function moveOnUntil(clock: ReturnType<typeof createManualClock>, happen: () => Promise<unknown>): Promise<void> {
  let hasHappened = false;
  const happening = happen().then(() => (hasHappened = true));
  await waitFor("the next attempt", async () => {
    await clock.advance(50);
    return hasHappened;
  });
  await happening;
}
