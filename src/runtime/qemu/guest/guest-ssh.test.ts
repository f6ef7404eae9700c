import assert from "node:assert/strict";
import { type Duplex, duplexPair } from "node:stream";
import { describe, it } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createGuestSsh } from "./guest-ssh.ts";
import { SSH_CLOSED } from "../seed/guest-ssh-service.ts";
import { sshChannels } from "../plan/qemu-arguments.ts";

const GREETING = "blixard-ssh 1 user=ada ssh-ed25519=AAAA\r\n";
const forever = new AbortController().signal;

/** Ports whose guests are driven by the test. */
function createPorts() {
  const guests = new Map<string, { readonly stream: Duplex; received(): string }>();
  const clock = createManualClock();
  const ssh = createGuestSsh({
    isSupported: true,
    clock,
    openChannel: async (name) => {
      const [host, stream] = duplexPair();
      let text = "";
      stream.on("data", (chunk: Buffer) => (text += chunk.toString()));
      guests.set(name, { stream, received: () => text });
      return host;
    },
  });
  return { ssh, guests, clock };
}

async function connect({ ssh, guests }: ReturnType<typeof createPorts>, name: string, before = "") {
  const connecting = ssh.connect(forever);
  const guest = await waitFor("a greeting to be asked for", () => guests.get(name));
  guest.stream.write(before + GREETING);
  return { guest, connection: await connecting };
}

describe("a connection to a guest's ssh server", () => {
  it("begins with the guest's greeting, without remaining data of an earlier connection", async () => {
    const { connection, guest } = await connect(createPorts(), "ssh0", `\u0000\u00ffrest${SSH_CLOSED}\r\n`);
    const output = connection.output[Symbol.asyncIterator]();
    assert.equal(Buffer.from((await output.next()).value ?? []).toString(), GREETING);
    assert.doesNotMatch(guest.received(), /^ssh$/m, "no session starts before the caller says something");
    await connection.write(Buffer.from("SSH-2.0-test\r\n"));
    await waitFor("the session to start", () => /^ssh\nSSH-2\.0-test\r\n$/m.test(guest.received()));
  });

  it("ends when the guest's server has ended", async () => {
    const { connection, guest } = await connect(createPorts(), "ssh0");
    guest.stream.write(`last words${SSH_CLOSED}`);
    const output: string[] = [];
    for await (const chunk of connection.output) output.push(Buffer.from(chunk).toString());
    assert.equal(output.join(""), `${GREETING}last words`);
  });

  it("ends the session in the guest when the caller disconnects, and reuses the port last", async () => {
    const ports = createPorts();
    const { connection, guest } = await connect(ports, "ssh0");
    await connection[Symbol.asyncDispose]();
    await waitFor("the reset", () => guest.received().includes("reset---"));
    ports.guests.clear();
    await ports.clock.advance(2_000);
    for (const name of ["ssh1", "ssh2", "ssh3", "ssh0"]) await connect(ports, name);
  });

  it("waits for a port when all are in use, and is refused with a reason if none becomes free", async () => {
    const ports = createPorts();
    const { connection } = await connect(ports, "ssh0");
    for (const name of sshChannels.slice(1)) await connect(ports, name);
    const cancelled = new AbortController();
    const given = [ports.ssh.connect(cancelled.signal), ports.ssh.connect(forever), ports.ssh.connect(forever)];
    cancelled.abort(new Error("the caller has left"));
    await assert.rejects(given[0] ?? assert.fail(), /the caller has left/);
    ports.guests.clear();
    await ports.clock.advance(20_000);
    await connection[Symbol.asyncDispose]();
    const guest = await waitFor("the next connection", () => ports.guests.get("ssh0"));
    guest.stream.write(GREETING);
    await given[1];
    let isWaiting = true;
    const refused = assert.rejects(given[2] ?? assert.fail(), /4 ssh connections are open already/);
    const answered = refused.finally(() => (isWaiting = false));
    await ports.clock.advance(29_000);
    assert.ok(isWaiting, "another connection has just ended");
    await ports.clock.advance(1_000);
    await answered;
  });

  it("fails if the guest sends nothing for thirty seconds", async () => {
    const { ssh, guests, clock } = createPorts();
    const connecting = ssh.connect(forever);
    const failed = assert.rejects(connecting, (error) => {
      assert.ok(error instanceof BlixardError);
      return error.code === "GUEST_CHANNEL_UNAVAILABLE" && /cloud-init/.test(error.hint ?? "");
    });
    const guest = await waitFor("the port", () => guests.get("ssh0"));
    await waitFor("the host to ask", () => /^hello-+\n$/.test(guest.received()));
    await clock.advance(29_000);
    // A guest that still prepares its server.
    guest.stream.write(" ");
    await new Promise(setImmediate);
    await clock.advance(29_000);
    assert.equal(guest.stream.readableEnded, false, "it gets more time");
    await clock.advance(1_000);
    await failed;
  });
});
