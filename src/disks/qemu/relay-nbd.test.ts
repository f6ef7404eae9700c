import assert from "node:assert/strict";
import { type Duplex, duplexPair } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createRelayDisk, FILL_WAIT } from "../protocol/relay-disk.ts";
import { connectServer as connectNbdServer, type NbdWrite, serveQemu } from "./relay-nbd.ts";

const COPY = 2;
const NEXT = 3;
const NO_SPACE = 28;
const TRIM = 4;
const FORCE_UNIT_ACCESS = 1;

function aWrite(cookie: number, offset: number, command = 1): Buffer {
  const message = Buffer.alloc(28 + 512, cookie).fill(0, 0, 28);
  message.writeUInt32BE(0x25609513);
  message.writeUInt16BE(command, 6);
  message.writeBigUInt64BE(BigInt(cookie), 8);
  message.writeBigUInt64BE(BigInt(offset), 16);
  message.writeUInt32BE(512, 24);
  return message;
}

function aReply(cookie: number, error = 0): Buffer {
  const message = Buffer.alloc(16);
  message.writeUInt32BE(0x67446698);
  message.writeUInt32BE(error, 4);
  message.writeBigUInt64BE(BigInt(cookie), 8);
  return message;
}

/** One end of a connection to the relay. */
function connectTo(accept: (stream: Duplex) => void) {
  const [own, relays] = duplexPair();
  accept(relays.on("error", () => undefined));
  const arrived: Buffer[] = [];
  own.on("error", () => undefined).on("data", (part: Buffer) => arrived.push(part));
  return {
    async send(...parts: readonly Buffer[]): Promise<void> {
      for (const part of parts) own.write(part);
      await nextTurn();
    },
    async received(): Promise<Buffer | undefined> {
      await nextTurn();
      return arrived.length === 0 ? undefined : Buffer.concat(arrived.splice(0));
    },
    isClosed: () => relays.destroyed,
  };
}

function createScene(copies = [COPY]) {
  const time = { nowMs: 0 };
  const problems: string[] = [];
  const timers: (() => void)[] = [];
  const clock = { monotonicMs: () => time.nowMs };
  const relay = createRelayDisk<NbdWrite>({
    clock,
    onConfirmed() {},
    onRefused: (_epoch, refusal) => problems.push(refusal),
    setTimer: (_delayMs, onDue) => timers.push(onDue),
  });
  relay.setCopies(copies);
  const connectServer = (epoch = COPY) => connectTo((stream) => connectNbdServer(relay, epoch, stream));
  const connectQemu = () => connectTo((stream) => serveQemu(relay, stream));
  function pass(durationMs: number): void {
    time.nowMs += durationMs;
    for (const onDue of timers.splice(0)) onDue();
  }
  return { relay, time, pass, problems, connectServer, connectQemu, qemu: connectQemu(), server: connectServer() };
}

test("QEMU never hears of a write that the copy refuses: it waits, and the next server gets it", async () => {
  const { relay, time, problems, qemu, server, connectServer } = createScene();
  const writes = Buffer.concat([aWrite(1, 0), aWrite(2, 512)]);
  await qemu.send(writes.subarray(0, 10), writes.subarray(10, 600), writes.subarray(600));
  assert.deepEqual(await server.received(), writes);
  await server.send(aReply(2), aReply(1, NO_SPACE));
  assert.deepEqual([await qemu.received(), server.isClosed(), problems], [aReply(2), true, ["full"]]);
  time.nowMs = 5000;
  const next = connectServer();
  assert.deepEqual(
    [await next.received(), relay.waitingMs(COPY)],
    [aWrite(1, 0), 5000],
    "a new connection ends no wait",
  );
  await next.send(aReply(1));
  assert.deepEqual([await qemu.received(), relay.waitingMs(COPY)], [aReply(1), 0]);
});

test("a write to a locked range reaches the copy only afterwards, and others pass", async () => {
  const { relay, qemu, server } = createScene();
  await qemu.send(aWrite(1, 4096));
  await server.received();
  const unlock = relay.lock(COPY, { offset: 4096, length: 4096 });
  await qemu.send(aWrite(2, 7680), aWrite(3, 8192));
  assert.deepEqual(await server.received(), aWrite(3, 8192));
  assert.deepEqual(
    unlock(),
    [4096, 7680].map((offset) => ({ offset, length: 512 })),
  );
  assert.deepEqual(await server.received(), aWrite(2, 7680));
});

test("a copy that is being filled holds no write up, and gets no newer one while an older one may still arrive", async () => {
  const { relay, pass, qemu, server } = createScene();
  relay.beginFill(COPY);
  await qemu.send(aWrite(1, 0));
  pass(FILL_WAIT.idleMs);
  assert.deepEqual([await qemu.received(), await server.received()], [aReply(1), aWrite(1, 0)]);
  // QEMU uses the ID again.
  await qemu.send(aWrite(1, 2 ** 20));
  assert.deepEqual([await qemu.received(), await server.received()], [aReply(1), undefined]);
  assert.deepEqual(relay.takeMissed(), [{ offset: 2 ** 20, length: 2 ** 16 }]);
  assert.throws(() => relay.endFill(), /a copy that counts has missed no write/);
  await server.send(aReply(1));
  assert.deepEqual([await qemu.received(), relay.takeMissed()], [undefined, [{ offset: 0, length: 2 ** 16 }]]);
  relay.endFill();
  await qemu.send(aWrite(1, 0));
  pass(60_000);
  assert.deepEqual([await qemu.received(), await server.received()], [undefined, aWrite(1, 0)]);
});

test("a write that passes a next copy by still waits for the complete one", async () => {
  const { relay, pass, qemu, server } = createScene([COPY, COPY + 1]);
  relay.beginFill(COPY + 1);
  await qemu.send(aWrite(1, 0));
  pass(60_000);
  assert.equal(await qemu.received(), undefined);
  await server.send(aReply(1));
  assert.deepEqual(await qemu.received(), aReply(1));
});

test("the server must sync a trim before it confirms it", async () => {
  const { qemu, server } = createScene();
  await qemu.send(aWrite(1, 0, TRIM).subarray(0, 28));
  assert.equal((await server.received())?.readUInt16BE(4), FORCE_UNIT_ACCESS);
});

test("when the copy has ended, waiting and later writes succeed without it", async () => {
  const { relay, qemu } = createScene();
  await qemu.send(aWrite(1, 0));
  relay.release();
  await qemu.send(aWrite(2, 0));
  assert.deepEqual(await qemu.received(), Buffer.concat([aReply(1), aReply(2)]));
});

test("a reply to an earlier connection of QEMU does not confirm a write of the next one", async () => {
  const { qemu, server, connectQemu } = createScene();
  await qemu.send(aWrite(1, 0));
  const next = connectQemu();
  await next.send(aWrite(1, 512));
  await server.send(aReply(1));
  assert.deepEqual([await next.received(), server.isClosed()], [undefined, true]);
});

test("a connection ends if it asks to read, or has too many writes under way", async () => {
  for (const requests of [[aWrite(1, 0, 0)], Array.from({ length: 17 }, (_, index) => aWrite(index, 0))]) {
    const { qemu } = createScene();
    await qemu.send(...requests);
    assert.equal(qemu.isClosed(), true);
  }
});

test("a write succeeds when both copies have it, and only the slow one is blamed or gets it again", async () => {
  const { relay, time, qemu, server, connectServer } = createScene([COPY, NEXT]);
  await qemu.send(aWrite(1, 0));
  await server.send(aReply(1));
  await connectServer(NEXT).send(aReply(1, NO_SPACE));
  time.nowMs = 5000;
  assert.deepEqual([relay.waitingMs(COPY), relay.waitingMs(NEXT), server.isClosed()], [0, 5000, false]);
  assert.deepEqual([await qemu.received(), await connectServer(COPY).received()], [undefined, undefined]);
  const next = connectServer(NEXT);
  assert.deepEqual(await next.received(), aWrite(1, 0));
  await next.send(aReply(1));
  assert.deepEqual(await qemu.received(), aReply(1));
});

test("when one of two copies ends, writes still wait for the other", async () => {
  const { relay, qemu, server } = createScene([COPY, NEXT]);
  await qemu.send(aWrite(1, 0), aWrite(2, 512));
  await server.send(aReply(1));
  relay.setCopies([COPY]);
  assert.deepEqual(await qemu.received(), aReply(1));
  relay.setCopies([]);
  assert.equal(await qemu.received(), undefined);
});

test("a new relay sends and confirms nothing until it knows its copies", async () => {
  const { relay, qemu, server } = createScene([]);
  await qemu.send(aWrite(1, 0));
  assert.deepEqual([await qemu.received(), await server.received()], [undefined, undefined]);
  relay.setCopies([COPY]);
  assert.deepEqual(await server.received(), aWrite(1, 0));
});

test("a lock for the next copy keeps nothing from the complete one, which cannot confirm for both", async () => {
  const { relay, qemu, server, connectServer } = createScene([COPY, NEXT]);
  const next = connectServer(NEXT);
  const unlock = relay.lock(NEXT, { offset: 0, length: 4096 });
  await qemu.send(aWrite(1, 0));
  assert.deepEqual([await server.received(), await next.received()], [aWrite(1, 0), undefined]);
  unlock();
  await server.send(aReply(1), aReply(1));
  assert.deepEqual([await qemu.received(), await next.received()], [undefined, aWrite(1, 0)]);
});
