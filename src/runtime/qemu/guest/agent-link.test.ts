/** The node's end of the channel against agents that are slow or hostile. guest/agent has the real one. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import fc from "fast-check";
import { BlixardError } from "#base/errors.ts";
import { resultOf } from "#test/support/guest-commands.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { linkTo } from "#test/support/native-agent.ts";
import { ScriptedAgent } from "#test/support/scripted-agent.ts";
import {
  encodeFrame,
  encodeNumber,
  encodeWords,
  frameTypes,
  POWER_OFF_LINE,
  WIDE_WINDOW_BYTES,
} from "../channel/frames.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import type { AgentLinkOptions } from "./agent-link.ts";

const never = new AbortController().signal;
const isInterrupted = { code: "GUEST_STREAM_INTERRUPTED" };
const MEMINFO = "MemTotal: 9999999 kB\nMemAvailable: 9999999 kB\n";

function start(options: Partial<AgentLinkOptions> = {}, answers: Readonly<Record<string, readonly string[]>> = {}) {
  const [agent, clock] = [new ScriptedAgent(), createManualClock()];
  const usual = { status: ["done", "b007", String(clock.now())], thaw: ["done"], "step-clock": ["done"] };
  const all = new Map<string, readonly string[]>(Object.entries({ ...usual, ...answers }));
  agent.answer = ([name = ""]) => all.get(name);
  const { link, reports } = linkTo(agent.stream, { clock, ...options });
  async function run() {
    const starting = link.run({ argv: ["job"] }, never);
    const stream = await agent.awaitRequest("run");
    agent.requests.delete(stream);
    agent.send("started", stream);
    return { command: await starting, stream };
  }
  return { agent, clock, link, reports, run };
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 12; turn++) await nextTurn();
}

const asClone = (note: Partial<InstanceNote> = {}): Partial<AgentLinkOptions> => ({
  note: anInstanceNote({ expectsAgent: true, ...note }, { memory: { kind: "private" } }),
  readiness: { isReady: false },
});

describe("an agent that does not answer", () => {
  it("ends what waits for it after a minute, is counted, and gets a new session", async () => {
    const { agent, clock, reports, run } = start();
    const { command } = await run();
    agent.answer = () => undefined;
    await clock.advance(90_000);
    await assert.rejects(command.exit, { ...isInterrupted, message: /does not answer/ });
    assert.equal(reports[0], "silence");
    await settle();
    assert.equal(agent.sessions, 2);
  });

  it("is not blamed while its guest is halted, or while only a command is silent", async () => {
    let isHalted = false;
    const { agent, clock, reports, run } = start({ isHalted: () => isHalted });
    const { command, stream } = await run();
    for (let step = 0; step < 10; step++) await clock.advance(15_000).then(settle);
    isHalted = true;
    agent.answer = () => undefined;
    await clock.advance(600_000);
    agent.send("result", stream, encodeWords(["done", "0"]));
    assert.deepEqual([await command.exit, reports], [{ kind: "exited", code: 0 }, []]);
  });

  it("is missing if the guest need not have one, so that callers can try ssh", async () => {
    for (const [note, code] of [
      [{ expectsAgent: true }, "GUEST_CHANNEL_UNAVAILABLE"],
      [{ mayReport: true }, "GUEST_AGENT_MISSING"],
      [{}, "GUEST_AGENT_MISSING"],
    ] as const) {
      const { agent, clock, link } = start({ note: anInstanceNote(note) });
      agent.answersHello = false;
      await Promise.all([assert.rejects(link.run({ argv: [] }, never), { code }), clock.advance(30_000)]);
    }
  });
});

describe("a hostile agent", () => {
  it("loses its session for a frame that is repeated, or for data or credit beyond the window", async () => {
    const attacks: readonly ((agent: ScriptedAgent, stream: number) => void)[] = [
      (agent, stream) => agent.write(encodeFrame({ type: "data", stream, lane: 1, payload: Buffer.from("old") }, 0)),
      (agent, stream) => Array.from({ length: 9 }, () => agent.send("data", stream, Buffer.alloc(32_000), 2)),
      (agent, stream) => agent.send("credit", stream, encodeNumber(WIDE_WINDOW_BYTES)),
      (agent, stream) => agent.send("started", stream + 1_000),
    ];
    for (const attack of attacks) {
      const { agent, reports, run } = start();
      const { command, stream } = await run();
      attack(agent, stream);
      await assert.rejects(command.exit, isInterrupted);
      assert.deepEqual([reports, command.stdout.read()], [["invalid_frame"], null]);
      await run();
    }
  });

  it("cannot make the node keep an object for each byte that nobody has read", async () => {
    const { agent, run } = start();
    const { command, stream } = await run();
    const sent = Buffer.from(Array.from({ length: 10_000 }, (_, index) => index % 251));
    for (const byte of sent) agent.send("data", stream, Buffer.of(byte), 1);
    await settle();
    const pieces: Buffer[] = [];
    command.stdout.on("data", (piece: Buffer) => pieces.push(piece));
    await settle();
    assert.deepEqual(Buffer.concat(pieces), sent);
    assert.ok(pieces.length < 10, `${pieces.length} pieces`);
  });

  it("is read at 2 MiB a second when it floods the port", async () => {
    const { agent, clock, reports } = start();
    await settle();
    agent.answersHello = false;
    let readBytes = 0;
    agent.stream.on("data", (chunk: Buffer) => (readBytes += chunk.length));
    const garbage = Buffer.alloc(2 ** 16, 0xff);
    for (let count = 0; count < 2 ** 14; count++) agent.write(garbage);
    for (let step = 0; step < 100; step++) await clock.advance(100);
    assert.ok(readBytes > 8 * 2 ** 20 && readBytes < 30 * 2 ** 20, `${readBytes} bytes of 1 GiB in 10 s`);
    assert.ok(reports.includes("flood"));
  });

  it("is counted when it answers the hello with garbage, also if that comes slowly", async () => {
    const { agent, clock, link, reports } = start();
    await settle();
    agent.answersHello = false;
    link.restart("the guest's agent has ended");
    for (let second = 0; second < 9; second++) {
      assert.deepEqual(reports, []);
      agent.write(Buffer.alloc(1_000_000));
      await clock.advance(1000);
    }
    assert.deepEqual(reports, ["invalid_frame"]);
  });

  it("cannot name a file outside the directory that is listed", async () => {
    for (const name of ["..", "../x", "/etc/passwd", ""]) {
      const { agent, link } = start();
      const listed = Array.fromAsync(link.files().list("/", never));
      agent.send("data", await agent.awaitRequest("file"), encodeWords([name, "33188", "0", "0", ""]));
      await assert.rejects(listed, /invalid description/);
    }
  });

  it("cannot report more memory than it has, or terminal escapes", async () => {
    const network = "lo: 9 0 0 0 0 0 0 0 9 0\n  eth0: 5 0 0 0 0 0 0 0 7 0\n";
    const figures = ["done", "0", "-1 NaN 1e99", MEMINFO, network, "/dev/vda", "/\u001b[2J", "ext4", "10", "99", "99"];
    const { link } = start({ note: anInstanceNote({ expectsAgent: true, memoryBytes: 1_000 }) }, { figures });
    assert.deepEqual(await link.figures(never), {
      load: [0, 0, 1e6],
      memory: { totalBytes: 1_000, availableBytes: 1_000 },
      fileSystems: [
        { mountPoint: "/?[2J", device: "/dev/vda", type: "ext4", totalBytes: 10, usedBytes: 0, availableBytes: 10 },
      ],
      network: { receivedBytes: 5, sentBytes: 7 },
    });
  });

  it("cannot report more free inodes than it has, and need not have a fixed number of them", async () => {
    const fileSystem = (path: string) => ["/dev/sda", path, "ext4", "10", "5", "5"];
    const figures = ["done", "0", "0 0 0", MEMINFO, "", ...["/a", "/b", "/c"].flatMap(fileSystem), "8/2 0/0 8/99 "];
    const { link } = start({ note: anInstanceNote({ expectsAgent: true }) }, { figures });
    assert.deepEqual(
      (await link.figures(never)).fileSystems.map(({ inodes, freeInodes }) => `${inodes} ${freeInodes}`),
      ["8 2", "undefined undefined", "8 8"],
    );
  });

  it("causes only errors of Blixard with any frames and bytes, and nothing waits for ever", async () => {
    const word = fc.oneof(
      fc.constantFrom("done", "error", "0", "2", "38", "request", "file", "__proto__", MEMINFO),
      fc.string(),
    );
    const payload = fc.oneof(
      fc.array(word, { maxLength: 12 }).map(encodeWords),
      fc.array(word, { maxLength: 12 }).map((words) => encodeWords(["done", ...words])),
      fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    );
    const type = fc.constantFrom(...frameTypes, "data", "data", "started", "started", "result", "result", "garbage");
    const step = fc.tuple(type, fc.nat(14), payload, fc.constantFrom(1, 1, 1, 2, 0, 3));
    await fc.assert(
      fc.asyncProperty(fc.array(step, { maxLength: 20 }), async (steps) => {
        const { agent, clock, link } = start({ readiness: { isReady: false } });
        link.acceptTelemetry((connection) => connection.on("error", () => {}).resume());
        const calls = Promise.allSettled([
          link.run({ argv: [] }, never).then(resultOf),
          Array.fromAsync(link.files().list("/", never)),
          link.files().stat("/", never),
          link.figures(never),
          link.freezeFileSystems(1, never),
          link.ssh(never),
        ]);
        await settle();
        for (const [kind, stream, bytes, lane] of steps) {
          if (kind === "garbage") agent.write(bytes);
          else agent.send(kind, stream, bytes, lane);
        }
        await settle();
        agent.answersHello = false;
        agent.answer = () => undefined;
        await clock.advance(120_000);
        for (const call of await calls) {
          if (call.status === "rejected") assert.ok(call.reason instanceof BlixardError, String(call.reason));
        }
      }),
    );
  });
});

it("a guest whose agent has not answered yet is asked to power off without a session", async () => {
  const { agent, clock, link } = start();
  agent.answersHello = false;
  const [hasAccepted] = await Promise.all([link.powerOff(10_000), clock.advance(2_000)]);
  await settle();
  assert.equal(hasAccepted, false);
  assert.ok(agent.received.endsWith(`${POWER_OFF_LINE}\n`));
});

it("nothing is written to a guest whose state is being saved, until it runs again", async () => {
  const { agent, clock, link, run } = start();
  const { command } = await run();
  await Promise.all([link.hold(), clock.advance(20)]);
  command.stdin.write("typed");
  await settle();
  assert.doesNotMatch(agent.received, /typed/);
  link.release();
  await settle();
  assert.match(agent.received, /typed/);
});

it("a node learns that the guest has sent telemetry to an earlier daemon, so that a template can warn of it", async () => {
  const [quiet, talking] = [start(), start({}, { status: ["done", "b007", "0", "telemetry"] })];
  await settle();
  assert.deepEqual([quiet.link.hasSentTelemetry, talking.link.hasSentTelemetry], [false, true]);
});

it("the clock of a guest is stepped by what it is behind", async () => {
  const { agent } = start({}, { status: ["done", "b007", String(createManualClock().now() - 15_000)] });
  assert.deepEqual(agent.requests.get(await agent.awaitRequest("step-clock")), ["step-clock", "15000"]);
});

describe("a guest from a template", () => {
  it("is never thawed without its own identity, and fails if it refuses that", async () => {
    const { agent, reports } = start(asClone(), { renew: ["error", "22", "seed"] });
    await settle();
    assert.deepEqual([[...agent.requests.values()].map(([name]) => name), reports], [["renew"], ["renewal failed"]]);
  });

  it("is ready after its renew command, with a warning if that fails", async () => {
    const { agent, reports } = start(asClone({ renewCommand: "restart app" }), { renew: ["done"] });
    const stream = await agent.awaitRequest("hook");
    assert.deepEqual([agent.requests.get(stream), reports], [["hook", "after-renewal", "restart app"], []]);
    agent.send("result", stream, encodeWords(["done", String(3 << 8)]));
    await settle();
    assert.match(reports.join("\n"), /^The renew command has failed: it ended with exit code 3\..*\nready$/);
  });

  it("is not asked for figures in its first ten seconds, so that others start first", async () => {
    const answers = { renew: ["done"], figures: ["done", "0", "", MEMINFO] };
    const figuresAt = (seconds: number) =>
      start({ ...asClone(), ageSeconds: () => seconds }, answers).link.figures(never);
    await assert.rejects(figuresAt(9), { code: "GUEST_CHANNEL_UNAVAILABLE" });
    await figuresAt(10);
  });
});
