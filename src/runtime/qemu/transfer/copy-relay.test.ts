import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { duplexPair, type Duplex } from "node:stream";
import { test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { copySocket, openCopyRelay } from "./copy-relay.ts";
import { connectToQemu } from "../monitor/qemu-socket.ts";

const GREETING = Buffer.alloc(18);
const FLUSH = Buffer.from(`25609513000000030000000000000001${"00".repeat(12)}`, "hex");
const OK = Buffer.from("67446698000000000000000000000001", "hex");
const NO_SPACE = Buffer.from("674466980000001c0000000000000001", "hex");

test("a write that the other host refuses is never reported to QEMU, and counts as waiting until it succeeds", async () => {
  const directory = await mkdtemp(join(tmpdir(), "blixard-relay-"));
  const clock = createManualClock();
  const hosts: Duplex[] = [];
  const connect = async (): Promise<Duplex> => {
    const [ours, theirs] = duplexPair();
    theirs.on("error", () => undefined).resume();
    theirs.write(GREETING);
    hosts.push(theirs);
    return ours;
  };
  try {
    await using relay = await openCopyRelay({ directory, user: undefined, diskCount: 1, connect, clock });
    const open = async (): Promise<{ readonly socket: Socket; readonly seen: () => string }> => {
      const socket = await connectToQemu(directory, copySocket(1));
      let seen = Buffer.alloc(0);
      socket.on("data", (part: Buffer) => (seen = Buffer.concat([seen, part]))).on("error", () => undefined);
      socket.write(Buffer.alloc(4));
      await waitFor("the greeting", () => seen.length === GREETING.length);
      return { socket, seen: () => seen.subarray(GREETING.length).toString("hex") };
    };

    const first = await open();
    const ended = new Promise((resolve) => first.socket.once("end", resolve));
    assert.equal(relay.waitingMs, 0);
    first.socket.write(FLUSH);
    await waitFor("the request to arrive", async () => {
      await clock.advance(1);
      return relay.waitingMs > 0;
    });
    hosts[0]?.write(NO_SPACE);
    await ended;
    first.socket.destroy();
    assert.equal(first.seen(), "");

    await clock.advance(5_000);
    const second = await open();
    assert.ok(relay.waitingMs > 5_000, "a new connection alone is no success");
    let seenByHost = Buffer.alloc(0);
    hosts[1]?.on("data", (part: Buffer) => (seenByHost = Buffer.concat([seenByHost, part])));
    second.socket.write(FLUSH);
    await waitFor("the request to arrive", () => seenByHost.includes(FLUSH));
    hosts[1]?.write(OK);
    await waitFor("the reply", () => second.seen() === OK.toString("hex"));
    assert.equal(relay.waitingMs, 0);
    second.socket.destroy();
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
