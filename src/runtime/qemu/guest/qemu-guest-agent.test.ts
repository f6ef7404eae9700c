import assert from "node:assert/strict";
import { duplexPair } from "node:stream";
import { describe, test } from "node:test";
import { createLineSplitter } from "#process/line-splitter.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { thawFileSystems, whileFileSystemsFrozen } from "./qemu-guest-agent.ts";

const never = new AbortController().signal;

/** The guest's side. `answers`: by command; undefined: it does not answer. */
class FakeAgent {
  readonly commands: string[] = [];
  answers: Readonly<Record<string, unknown>> = { "guest-fsfreeze-freeze": 2, "guest-fsfreeze-thaw": 2 };

  readonly openChannel = async () => {
    const [host, guest] = duplexPair();
    const splitter = createLineSplitter({
      maximumBytes: 4096,
      onLine: (line) => {
        const { execute, arguments: values } = JSON.parse(line.slice(line.indexOf("{"))) as {
          readonly execute: string;
          readonly arguments: { readonly id?: number };
        };
        if (execute === "guest-sync-delimited")
          return void guest.write(`\xff${JSON.stringify({ return: values.id })}\n`);
        this.commands.push(execute);
        const answer = this.answers[execute];
        if (answer instanceof Error) guest.write(`${JSON.stringify({ error: { desc: answer.message } })}\n`);
        else if (answer !== undefined) guest.write(`${JSON.stringify({ return: answer })}\n`);
      },
    });
    guest.on("data", (chunk: Buffer) => splitter.push(chunk));
    return host;
  };
}

describe("the file systems of a guest", () => {
  test("are frozen during the work, and continue afterwards, also if it fails", async () => {
    const agent = new FakeAgent();
    const options = { openChannel: agent.openChannel, clock: createManualClock() };
    const work = async (): Promise<void> => void agent.commands.push("work");
    assert.equal(await whileFileSystemsFrozen(options, work, never), true);
    const order = ["guest-fsfreeze-freeze", "work", "guest-fsfreeze-thaw"];
    assert.deepEqual(agent.commands.splice(0), order);
    const failure = new Error("the disk is full");
    await assert.rejects(
      whileFileSystemsFrozen(options, () => Promise.reject(failure), never),
      failure,
    );
    assert.deepEqual(agent.commands, ["guest-fsfreeze-freeze", "guest-fsfreeze-thaw"]);
  });

  test("need not be frozen for the work: the agent may refuse", async () => {
    const agent = new FakeAgent();
    agent.answers = { "guest-fsfreeze-freeze": new Error("disabled"), "guest-fsfreeze-thaw": new Error("disabled") };
    const options = { openChannel: agent.openChannel, clock: createManualClock() };
    assert.equal(await whileFileSystemsFrozen(options, async () => {}, never), false);
  });

  test("continue before the work counts as done, also in a slow guest", async () => {
    const agent = new FakeAgent();
    agent.answers = { "guest-fsfreeze-freeze": 2 };
    const clock = createManualClock();
    const order: string[] = [];
    const done = (async () => {
      await whileFileSystemsFrozen({ openChannel: agent.openChannel, clock }, async () => {}, never);
      order.push("done");
    })();
    await clock.advance(10_000);
    order.push("answers");
    agent.answers = { "guest-fsfreeze-thaw": 2 };
    await clock.advance(10_000);
    await done;
    assert.deepEqual(order, ["answers", "done"]);
  });

  test("are asked to continue until the guest answers", async () => {
    const agent = new FakeAgent();
    agent.answers = {};
    const clock = createManualClock();
    const thawed = thawFileSystems({ openChannel: agent.openChannel, clock }, never);
    await clock.advance(20_000);
    assert.ok(agent.commands.length > 2);
    agent.answers = { "guest-fsfreeze-thaw": 2 };
    await clock.advance(20_000);
    await thawed;
  });
});
