/** Runs tests whose daemons fail, each in a process of its own, and reads what they report. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { DAEMON_ENDED, DAEMON_LOGGED_ERROR } from "#test/support/daemon-watch.ts";

const importOf = (name: string): string => JSON.stringify(import.meta.resolve(`#test/support/${name}.ts`));
const IMPORTS = `
import { after, before, test } from "node:test";
import { DaemonWatch } from ${importOf("daemon-watch")};
import { SIMULATED_NODE, TestNode } from ${importOf("test-node")};
import { waitFor } from ${importOf("wait-for")};
const start = () => TestNode.start({ toml: SIMULATED_NODE });
const forever = () => waitFor("nothing", () => false);`;

/** Resolves with the messages of the tests, "" for one that has passed, and with the exit code. */
async function runTests(context: TestContext, source: string) {
  const directory = await mkdtemp(join(tmpdir(), "blixard-watch-"));
  context.after(() => rm(directory, { recursive: true }));
  const file = join(directory, "failing.test.ts");
  await writeFile(file, `${IMPORTS}\n${source}`);
  await writeFile(join(directory, "package.json"), '{"type":"module"}');
  const { promise, resolve } = Promise.withResolvers<string>();
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const child = execFile(process.execPath, ["--test-reporter=tap", file], { env }, (_, stdout) => resolve(stdout));
  const results = (await promise).split(/^(?=(?:not )?ok \d)/m).slice(1);
  return { failures: results.map((result) => (result.startsWith("ok") ? "" : result)), exitCode: child.exitCode };
}

test("the end of a daemon fails all tests that share it, with its last output and without a wait", async (context) => {
  const { failures } = await runTests(
    context,
    `let node;
    before(async () => void (node = await start()));
    after(() => node[Symbol.asyncDispose]());
    test("waits", () => (process.kill(node.daemonPid, "SIGKILL"), forever()));
    test("runs a command", () => node.cli(["vm", "watch"]));
    test("starts it again", () => node.startDaemon());`,
  );
  const message = new RegExp(`${DAEMON_ENDED} .*with SIGKILL[^]*the node serves`);
  assert.match(failures[0] ?? "", message);
  assert.match(failures[1] ?? "", message);
  assert.equal(failures[2], "");
});

test("an error in the log fails a test that has not declared it", async (context) => {
  const { failures } = await runTests(
    context,
    `for (const expected of [/another error/, /the consensus member ended/]) test("kills etcd", async () => {
      await using node = await start();
      node.watch.expectError(expected);
      process.kill(Number(/member is ready: .*pid (\\d+)/.exec(node.output)[1]), "SIGKILL");
      await waitFor("the error", () => /member ended/.test(node.output));
    });`,
  );
  assert.match(failures[0] ?? "", new RegExp(`${DAEMON_LOGGED_ERROR}[^]*ERROR the consensus member ended`));
  assert.equal(failures[1], "");
});

test("faults are found in a journal and in JSON, also after the last test", async (context) => {
  const { failures } = await runTests(
    context,
    `const read = (line) => new DaemonWatch("host").readJournal("[   12.500000] host-1 " + line);
    test("error", () => read('blixard[7]: {"time":"2026-11-22T09:30:00.000Z","level":"error","message":"x"}'));
    test("end", () => read("systemd[1]: blixard.service: Scheduled restart job, restart counter is at 1."));
    test("quotation", () => read("blixard[7]: 2026-11-22T09:30:00.000Z WARN  it said 09:30:00Z ERROR x"));`,
  );
  assert.match(failures[0] ?? "", new RegExp(DAEMON_LOGGED_ERROR));
  assert.match(failures[1] ?? "", new RegExp(DAEMON_ENDED));
  assert.equal(failures[2], "");
  const late = `test("passes", () => {}); after(() => new DaemonWatch("node").readLog("09:30:00Z ERROR x"));`;
  assert.deepEqual(await runTests(context, late), { failures: [""], exitCode: 1 });
});
