/**
 * Nothing that a guest does to its OTLP connections ends the daemon, and neither does the end of its machine. The agent's
 * channel and the receiver are real. The test runner fails a test in which an error goes uncaught.
 */
import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { createOtlpReceiver } from "#api/guest/otlp-receiver.ts";
import { AgentPort } from "#runtime/qemu/channel/agent-port.ts";
import { encodeWords, frameTypes } from "#runtime/qemu/channel/frames.ts";
import { acceptConnections } from "#runtime/qemu/channel/guest-connections.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { ScriptedAgent } from "#test/support/scripted-agent.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";

const HTTP2 = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7 };
const END_STREAM = 1;
const END_HEADERS = 4;
const RANDOM_RUNS = Number(process.env["BLIXARD_TEST_RUNS"] ?? 500);

function http2Frame(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const header = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, stream]);
  header.writeUIntBE(payload.length, 0, 3);
  return Buffer.concat([header, payload]);
}

function http2Request(path: string, type: string, body: Buffer): Buffer[] {
  const headers = { ":method": "POST", ":scheme": "http", ":authority": "a", ":path": path, "content-type": type };
  // HPACK: literal names and values, each after its length.
  const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
  const block = Object.entries(headers).flatMap((pair) => [0, ...pair.flatMap(literal)]);
  return [
    Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    http2Frame(HTTP2.settings, 0, 0),
    http2Frame(HTTP2.headers, END_HEADERS, 1, Buffer.from(block)),
    http2Frame(HTTP2.data, END_STREAM, 1, body),
    http2Frame(HTTP2.ping, 0, 0, Buffer.alloc(8)),
  ];
}

function http1Request(headers: string, body = "{}"): Buffer[] {
  const head = `POST /v1/traces HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\n${headers}\r\n\r\n`;
  return [Buffer.from(head), Buffer.from(body)];
}

const LENGTH = "content-length: 2";
/** Each is a list of its parts. */
const requests: Readonly<Record<string, readonly Buffer[]>> = {
  "HTTP/1.1": http1Request(LENGTH),
  "HTTP/1.1 in chunks": http1Request("transfer-encoding: chunked", "2\r\n{}\r\n0\r\n\r\n"),
  "HTTP/1.1 that closes": http1Request(`${LENGTH}\r\nconnection: close`),
  "HTTP/1.1 that expects to continue": http1Request(`${LENGTH}\r\nexpect: 100-continue`),
  "HTTP/1.1 that asks for an upgrade": http1Request(`${LENGTH}\r\nconnection: upgrade\r\nupgrade: h2c`),
  "HTTP/1.1 twice": [...http1Request(LENGTH), ...http1Request(LENGTH)],
  "HTTP/2": http2Request("/v1/logs", "application/json", Buffer.from("{}")),
  gRPC: http2Request("/opentelemetry.proto.collector.logs.v1.LogsService/Export", "application/grpc", Buffer.alloc(5)),
};

/** A guest with one connection to the receiver. */
async function connectGuest() {
  const agent = new ScriptedAgent();
  const clock = createManualClock();
  const answers = Promise.withResolvers<void>();
  const received = Promise.withResolvers<void>();
  const receiver = createOtlpReceiver({
    tasks: strictTasks(),
    inlet: {
      countRefusal() {},
      async receive() {
        received.resolve();
        await answers.promise;
        return { kind: "accepted", droppedItems: 0, message: "" };
      },
    },
    bytesPerSecond: 2 ** 30,
    clock,
  });
  const accepted = Promise.withResolvers<Duplex>();
  const accept = (connection: Duplex): void => {
    receiver.accept(connection);
    accepted.resolve(connection);
  };
  const port = new AgentPort({
    stream: agent.stream,
    clock,
    isBusy: () => false,
    onSession: (session) => void acceptConnections(session, accept, clock),
    onFault() {},
  });
  port.greet("the test begins");
  const stream = await agent.awaitRequest("accept");
  agent.send("started", stream);
  const connection = await accepted.promise;
  return {
    agent,
    stream,
    connection,
    receiver,
    received: received.promise,
    answer: answers.resolve,
    send: (bytes: Buffer) => agent.send("data", stream, bytes),
    async [Symbol.asyncDispose]() {
      answers.resolve();
      await turns(3);
      receiver[Symbol.dispose]();
      agent.stream.destroy();
      await turns(3);
      assert.ok(connection.closed, "the node keeps no connection of a machine that has ended");
    },
  };
}

type Guest = Awaited<ReturnType<typeof connectGuest>>;

const endings: Readonly<Record<string, (guest: Guest) => void>> = {
  "the machine ends": ({ receiver }) => receiver[Symbol.dispose](),
  "the port closes": ({ agent }) => void agent.stream.destroy(),
  "the port breaks": ({ agent }) => void agent.stream.destroy(new Error("reset")),
  "the agent sends an invalid frame": ({ agent }) => agent.write(Buffer.alloc(32, 0xff)),
  "the program closes its side": ({ agent, stream }) => agent.send("end", stream),
  "the connection ends": ({ agent, stream }) => agent.send("result", stream, encodeWords(["done"])),
  "the connection breaks": ({ agent, stream }) => agent.send("result", stream, encodeWords(["error", "104"])),
  "the program resets its call": ({ send }) => send(http2Frame(HTTP2.reset, 0, 1, Buffer.from([0, 0, 0, 2]))),
  "the program goes away": ({ send }) => send(http2Frame(HTTP2.goAway, 0, 0, Buffer.from([0, 0, 0, 0, 0, 0, 0, 2]))),
};

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await nextTurn();
}

/** The request up to the middle and up to the end of each of its parts. */
function beginningsOf(parts: readonly Buffer[]): Buffer[] {
  return parts.flatMap((part, index) =>
    [part.subarray(0, part.length / 2), part].map((last) => Buffer.concat([...parts.slice(0, index), last])),
  );
}

for (const [name, parts] of Object.entries(requests)) {
  test(`a request over ${name} can end in every way and at every stage`, async () => {
    await using unharmed = await connectGuest();
    unharmed.send(Buffer.concat(parts));
    await unharmed.received;
    for (const beginning of beginningsOf(parts)) {
      for (const end of Object.values(endings)) {
        for (const [isAnswered, turnsBefore] of [0, 1, 3].flatMap((count) => [
          [true, count] as const,
          [false, count] as const,
        ])) {
          await using guest = await connectGuest();
          if (isAnswered) guest.answer();
          guest.send(beginning);
          await turns(turnsBefore);
          end(guest);
          await turns(1);
        }
      }
    }
  });
}

test("the node closes a connection over HTTP/2 when the program has closed its side", async () => {
  await using guest = await connectGuest();
  guest.send(Buffer.concat(requests["HTTP/2"] ?? []));
  await guest.received;
  const closed = new Promise((resolve) => guest.connection.once("close", resolve));
  guest.agent.send("end", guest.stream);
  await closed;
});

test("a connection whose guest reads no responses can end in every way", async () => {
  const ping = http2Frame(HTTP2.ping, 0, 0, Buffer.alloc(8));
  const floods = [
    { first: [], repeated: http1Request(LENGTH) },
    { first: requests["HTTP/2"] ?? [], repeated: [ping] },
  ];
  for (const { first, repeated } of floods) {
    for (const end of Object.values(endings)) {
      await using guest = await connectGuest();
      guest.answer();
      guest.send(Buffer.concat(first));
      // The responses need more than the window of the stream, and the guest grants no credit.
      for (let round = 0; round < 50; round++) {
        guest.send(Buffer.concat(Array.from({ length: 200 }, () => repeated).flat()));
        await turns(2);
      }
      end(guest);
    }
  }
});

test("a guest can send damaged requests and any frames", async (context) => {
  const seed = testSeed();
  context.diagnostic(`seed ${seed}`);
  const random = createSeededRandom(seed);
  const below = (bound: number): number => random.below(bound);
  const noise = (length: number) => Buffer.from(Array.from({ length }, () => random.pick([0, 0, 1, below(256)])));
  const damaged = (part: Buffer): Buffer => Buffer.from(part.map((byte) => (below(40) === 0 ? below(256) : byte)));
  const mischief: readonly ((guest: Guest, part: Buffer) => void)[] = [
    ({ send }, part) => send(damaged(part)),
    ({ send }) => send(http2Frame(below(10), below(64), below(4), noise(random.pick([0, 4, 5, 6, 8])))),
    ({ agent }) => agent.send(random.pick(frameTypes), below(3), noise(below(6)), below(4)),
    ({ answer }) => answer(),
    (guest) => random.pick(Object.values(endings))(guest),
  ];
  for (let run = 0; run < RANDOM_RUNS; run++) {
    await using guest = await connectGuest();
    for (const part of random.pick(Object.values(requests))) {
      if (below(4) > 0) guest.send(part);
      await turns(below(3));
      if (below(3) === 0) random.pick(mischief)(guest, part);
    }
  }
});
