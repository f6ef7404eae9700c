import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import fc from "fast-check";
import { unlessAborted } from "#base/waiting.ts";
import type { DatabaseNotice } from "#model/calls/held-locks.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { CALL_CONTEXT, createDatabaseNode, VM_ID, WEB, WORKER } from "#test/support/database-guest.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { testSeed } from "#test/support/seeded-random.ts";
import { MAXIMUM_ANSWER_BYTES, QUESTION_TIMEOUT_MS } from "./ask-database.ts";
import { MAXIMUM_DATABASES_OF_VM } from "./databases.ts";
import { loginsOf } from "./questions.ts";
import { readRedisAnswer, readSqlAnswer } from "./read-answer.ts";

const CALM = "connections 5 100\n";
const hexOf = (text: string): string => `x${Buffer.from(text).toString("hex")}`;
const locked = (ageMs: number): string =>
  `${CALM}wait 1 2\nsession 1 ${WEB}:4000 waiting ${ageMs} 0 ${hexOf("SELECT * FROM customers")}
session 2 ${WORKER}:5000 idle 9000 0 ${hexOf("LOCK TABLE customers")}\n`;

/** The guest's client prints `reply.output`, and ends unless it `hangs`. */
function openNode() {
  const clock = createManualClock();
  const reply = { output: CALM, errors: "", hangs: false, running: 0 };
  const run: GuestChannel["run"] = async (_command, signal) => {
    const [stdin, stdout, stderr] = [new PassThrough().resume(), new PassThrough(), new PassThrough()];
    stdout.end(reply.output);
    stderr.end(reply.errors);
    const ended = reply.hangs ? Promise.withResolvers<void>().promise : nextTurn();
    const exit = unlessAborted(ended, signal).then(() => ({ kind: "exited", code: 0 }) as const);
    reply.running++;
    const ignore = (): undefined => undefined;
    return { stdin, stdout, stderr, exit, kill: ignore, resize: ignore, [Symbol.dispose]: () => void reply.running-- };
  };
  const node = createDatabaseNode({ run }, clock);
  const notify = (more: Partial<DatabaseNotice> = {}) =>
    node.databases.follow({ vmId: VM_ID, system: "postgresql", port: 5432, ...more });
  /** Sends a notice each second, and returns the number of questions. */
  async function countQuestions(seconds: number, waitedMs?: (second: number) => number): Promise<number> {
    const before = node.commands.length;
    for (let second = 1; second <= seconds; second++) {
      await clock.advance(1000);
      await notify({ waitedMs: waitedMs?.(second) });
    }
    return node.commands.length - before;
  }
  const explain = (startTimeMs: number, endTimeMs: number, clockOffsetMs = 0) => {
    const call = { vmId: VM_ID, protocol: "postgresql", context: CALL_CONTEXT, client: { address: WEB, port: 4000 } };
    return node.databases.explain({ ...call, startTimeMs, endTimeMs, clockOffsetMs });
  };
  return { ...node, clock, reply, notify, countQuestions, explain };
}

test("a database is asked twice a minute while it has traffic, and not at all while it is idle", async () => {
  using node = openNode();
  assert.equal(await node.countQuestions(120), 4);
  await node.clock.advance(3_600_000);
  assert.equal(node.commands.length, 4);
});

test("a query that runs for minutes causes few questions, and a stream of slow ones one every two seconds", async () => {
  using node = openNode();
  assert.equal(await node.countQuestions(300, (second) => 1000 * second), 14);
  assert.equal(await node.countQuestions(20, () => 1000), 10);
});

test("a lock of five seconds is seen right after another question, and only its own call is blamed", async () => {
  using node = openNode();
  await node.notify({ waitedMs: 1000 });
  const startMs = node.clock.now();
  for (let second = 1; second < 5; second++) {
    await node.clock.advance(1000);
    node.reply.output = locked(1000 * second);
    await node.notify({ waitedMs: 1000 * second });
  }
  await node.explain(startMs - 3000, startMs);
  await node.explain(startMs + 5000, startMs + 9000);
  assert.equal(node.spans.length, 0);
  await node.explain(startMs, startMs + 5000);
  const attributes = { "blixard.db.lock.holder": "group/worker", "blixard.db.lock.statement": "LOCK TABLE customers" };
  assert.partialDeepStrictEqual(node.spans, [{ parent: CALL_CONTEXT, attributes }]);
  await node.explain(startMs + 60_000, startMs + 65_000, 60_000);
  assert.equal(node.spans.length, 2, "the clock of the caller's node may be wrong");
});

test("a client that hangs is killed, and no second one runs beside it", async () => {
  using node = openNode();
  node.reply.hangs = true;
  const question = node.notify();
  assert.equal(await node.countQuestions(QUESTION_TIMEOUT_MS / 1000, () => 1000), 0);
  await question;
  assert.deepEqual([node.reply.running, await node.countResults()], [0, { unavailable: 1 }]);
});

test("a client that floods the node is killed at the limit", async () => {
  using node = openNode();
  Object.assign(node.reply, { output: CALM + "x".repeat(MAXIMUM_ANSWER_BYTES), hangs: true });
  await node.notify();
  assert.deepEqual([node.reply.running, await node.countResults()], [0, { answered: 1 }]);
});

test("a server that refuses in another language is given up too, until the VM's settings change", async () => {
  using node = openNode();
  Object.assign(node.reply, { output: "", errors: "FATAL: Passwort-Authentifizierung fehlgeschlagen" });
  assert.equal(await node.countQuestions(600), 16);
  assert.equal(await node.countQuestions(60), 0);
  const vm = node.state.vm ?? assert.fail();
  node.state.vm = { ...vm, assignment: vm.assignment && { ...vm.assignment, generation: 2 } };
  assert.equal(await node.countQuestions(1), 1);
});

test("a server that restarts is asked in the same way afterwards", async () => {
  using node = openNode();
  await node.notify();
  Object.assign(node.reply, { output: "", errors: "connection to server on socket failed: No such file or directory" });
  await node.countQuestions(60, () => 1000);
  node.reply.output = CALM;
  assert.notEqual(await node.countQuestions(70), 0);
  assert.deepEqual(new Set(node.commands.map(({ argv }) => argv.at(-1))), new Set(["admin"]));
});

test("a database that is nearly full is asked rarely, and without traffic until it has room again", async () => {
  using node = openNode();
  node.reply.output = `connections 99 100\nclient ${WEB}:0 90 0 81\nclient ${WORKER}:0 9 9 0\n`;
  assert.equal(await node.countQuestions(29, () => 1000), 1);
  assert.partialDeepStrictEqual(node.databases.listFilling(), [{ used: 99, client: "group/web", waitingShare: 0.9 }]);
  node.reply.output = CALM;
  await node.clock.advance(31_000);
  await node.explain(0, 0);
  assert.deepEqual([node.databases.listFilling(), node.commands.length], [[], 2]);
});

test("the project's switch ends the questions, the series and the problem", async () => {
  using node = openNode();
  node.reply.output = "connections 95 100\n";
  await node.notify();
  node.state.isRead = false;
  assert.equal(await node.countQuestions(70, () => 1000), 0);
  assert.deepEqual([node.databases.listFilling(), await node.countResults()], [[], {}]);
});

test("a guest that pretends to have many databases gets few questions", async () => {
  using node = openNode();
  for (let port = 1; port <= 100; port++) await node.notify({ port });
  assert.equal(node.commands.length, MAXIMUM_DATABASES_OF_VM);
});

test("each program is tried, and the password of Redis is found in its command", () => {
  const loginsFor = (...command: string[]) =>
    loginsOf("redis", { entrypoint: [], command: [], programs: [{ name: "cache", entrypoint: [], command }] });
  assert.partialDeepStrictEqual(loginsFor("redis-server", "--requirepass", "a b"), [
    { program: "main" },
    { program: "cache", environment: { BLIXARD_PASSWORD: "a b" } },
  ]);
  const [, inShell] = loginsFor("sh", "-c", "exec redis-server --requirepass 'a b' --save 60 1");
  assert.deepEqual(inShell?.environment, { BLIXARD_PASSWORD: "a b" });
});

test("whatever a guest prints, an answer has only numbers, names and shapes", () => {
  const word = fc.oneof(
    fc.constantFrom(
      "session",
      "client",
      "wait",
      "waiting",
      "0",
      "1",
      `${WEB}:1`,
      "\u001b[2J:1",
      '"pl4nted",',
      "1,2,3,",
    ),
    fc.string().map((text) => hexOf(`SELECT * FROM t WHERE a = 'pl4nted${text.replaceAll(/['\\]/g, "")}`)),
    fc.string(),
  );
  const line = fc.oneof(
    fc.array(word, { maxLength: 7 }).map((words) => words.join(" ")),
    fc.tuple(word, word).map(([host, text]) => `session 1 ${host} waiting 5 0 ${text}`),
  );
  const property = fc.property(fc.array(line), (lines) => {
    const text = `${lines.join("\n")}\n`;
    const ofRedis = readRedisAnswer(`connected_clients:2\nmaxclients:9\n"1","1"\n${text}`);
    const answers = [readSqlAnswer("postgresql", CALM + text), readSqlAnswer("mysql", CALM + text), ofRedis];
    assert.doesNotMatch(JSON.stringify(answers), /pl4nted|\\u001b|null/);
  });
  fc.assert(property, { seed: testSeed(), numRuns: 200 });
});
