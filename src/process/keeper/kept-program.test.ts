import assert from "node:assert/strict";
import { copyFileSync, existsSync, readFileSync, renameSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isAlive, readProcessStat } from "../identity.ts";
import { signalProcess } from "../kill-ladder.ts";
import { replaceNote } from "./kept-process.ts";
import { keepProgram, type KeepProgramOptions, type KeptProgram, type ProgramVersion } from "./kept-program.ts";
import { listProcessDirs, recordPathOf, removeProgram, stderrPathOf } from "./program-directory.ts";
import { noteOf } from "./program-processes.ts";

/** It makes a file for each signal, and never finishes by itself. */
const SERVE = "trap ': >USR1' USR1; trap ': >HUP' HUP; : >ready; echo; while :; do sleep 0.05; done";
const overlap = { finishSignal: "SIGUSR1", finishTimeoutMs: 3_600_000, maximumFinishing: 2 } as const;

function versionOf(version: string, script = SERVE): ProgramVersion {
  return { version, launch: (start, { dir }) => start({ command: "/bin/sh", args: ["-c", script], cwd: dir }) };
}

async function createScene(context: TestContext) {
  const dir = await createTestFolder("keeper-");
  const all: KeptProgram[] = [];
  const messages: string[] = [];
  const log = (message: string): void => void messages.push(message);
  context.after(() => Promise.all(all.map((kept) => kept.release())).then(() => removeProgram(dir, 0)));
  function keep(options: Partial<KeepProgramOptions> = {}): KeptProgram {
    const clock = createSystemClock({ keepsAlive: true });
    const host = { clock, logger: { warn: log, error: log }, tasks: strictTasks() };
    const kept = keepProgram({ ...host, dir, title: "the program", ...versionOf("1"), ...options });
    all.push(kept);
    return kept;
  }
  return { dir, messages, keep };
}

async function serving(kept: KeptProgram, version?: string) {
  if (version !== undefined) kept.update(versionOf(version));
  assert.ok(await kept.settled(), kept.problem() ?? "");
  return kept.serving() ?? assert.fail("no process serves");
}

const waitForFile = (dir: string, name: string) => waitFor(name, () => existsSync(join(dir, name)));

describe("a kept program", () => {
  it("is replaced when an upgrade has replaced its file", async (context) => {
    const { keep, messages, dir } = await createScene(context);
    const command = join(dir, "own-shell");
    copyFileSync("/bin/sh", command);
    const launch: ProgramVersion["launch"] = (start, next) => start({ command, args: ["-c", SERVE], cwd: next.dir });
    const kept = keep({ launch, followsUpgradesOf: "own-shell", probeIntervalMs: 20 });
    const { identity } = await serving(kept);
    copyFileSync("/bin/sh", `${command}.new`);
    renameSync(`${command}.new`, command);
    await waitFor("another process", () => !isAlive(identity) && kept.serving());
    assert.deepEqual(messages, []);
  });

  it("is adopted by the next daemon, which starts it again when it ends", async (context) => {
    const { keep, messages } = await createScene(context);
    const first = keep(versionOf("1", `echo out of luck >&2; ${SERVE}`));
    const { identity } = await serving(first);
    await first.release();
    const second = keep();
    assert.deepEqual((await serving(second)).identity, identity);
    signalProcess(identity, "SIGKILL");
    await waitFor("another process", () => !isAlive(identity) && second.serving());
    assert.deepEqual(messages, ["the program has ended, and is started again: out of luck"]);
  });

  it("stops before its next version starts, which is the last of several updates", async (context) => {
    const kept = (await createScene(context)).keep();
    const old = await serving(kept);
    const launches: unknown[] = [];
    for (const version of ["2", "3"]) {
      kept.update({
        version,
        launch(start, launch) {
          launches.push([version, isAlive(old.identity), existsSync(old.dir)]);
          return versionOf(version).launch(start, launch);
        },
      });
    }
    await serving(kept);
    assert.deepEqual(launches, [["3", false, false]]);
  });

  it("gets a signal that was sent while it started", async (context) => {
    const kept: KeptProgram = (await createScene(context)).keep({
      launch(start, launch) {
        assert.equal(kept.signal("SIGHUP"), false);
        return versionOf("1").launch(start, launch);
      },
    });
    await waitForFile((await serving(kept)).dir, "HUP");
  });

  it("is killed and started again when it misses its probes", async (context) => {
    const { keep, messages } = await createScene(context);
    const kept = keep({
      probeIntervalMs: 50,
      async probe({ dir, identity }) {
        readFileSync(join(dir, "ready"));
        if (readProcessStat(identity.pid)?.state === "T") await new Promise(() => {});
      },
    });
    const { identity } = await serving(kept);
    signalProcess(identity, "SIGSTOP");
    await waitFor("another process", () => !isAlive(identity) && kept.serving());
    assert.match(messages.join(), /does not answer/);
  });

  it("has its stderr emptied when that grows large", async (context) => {
    const noisy = versionOf("1", `head -c 200000 /dev/zero >&2; ${SERVE}`);
    const { dir } = await serving((await createScene(context)).keep({ ...noisy, probeIntervalMs: 50 }));
    await waitFor("an empty file", () => statSync(stderrPathOf(dir)).size === 0);
  });
});

describe("a replacement with overlap", () => {
  it("leaves the old process alone if the new one fails", async (context) => {
    const { keep, dir } = await createScene(context);
    const kept = keep({ overlap });
    const old = await serving(kept);
    kept.update(versionOf("2", "echo bad line 7 >&2"));
    assert.equal(await kept.settled(), false);
    assert.match(kept.problem() ?? "", /runs without its latest change: bad line 7/);
    assert.deepEqual(await serving(kept, "1"), old);
    assert.equal(kept.problem(), undefined);
    assert.deepEqual(listProcessDirs(dir), [old.dir]);
    assert.equal(existsSync(join(old.dir, "USR1")), false);
  });

  it("limits the number and the time of finishing processes, also in the next daemon", async (context) => {
    const { keep } = await createScene(context);
    const onCutShort = context.mock.fn();
    const first = keep({ overlap: { ...overlap, onCutShort } });
    const oldest = await serving(first);
    await serving(first, "2");
    await waitForFile(oldest.dir, "USR1");
    for (const version of ["3", "4"]) await serving(first, version);
    assert.equal(isAlive(oldest.identity), false);
    await first.release();
    const second = keep({ ...versionOf("4"), overlap: { ...overlap, finishTimeoutMs: 1, onCutShort } });
    const finishing = first.finishing();
    await waitFor("their end", () => onCutShort.mock.callCount() === 3);
    assert.ok(finishing.length > 0 && !finishing.some(({ identity }) => isAlive(identity)));
    assert.equal(second.serving()?.version, "4");
  });

  for (const [state, winner, loser] of [
    ["starting", "1", "2"],
    ["serving", "2", "1"],
  ] as const) {
    it(`is completed after a daemon that ended while the new process was ${state}`, async (context) => {
      const { keep } = await createScene(context);
      const first = keep({ overlap: { ...overlap, finishSignal: "SIGHUP" } });
      const processes = { 1: await serving(first), 2: await serving(first, "2") };
      await first.release();
      replaceNote(recordPathOf(processes[1].dir), noteOf("1", "serving"));
      replaceNote(recordPathOf(processes[2].dir), noteOf("2", state));
      const second = keep({ ...versionOf(winner), overlap });
      assert.deepEqual((await serving(second)).identity, processes[winner].identity);
      await waitForFile(processes[loser].dir, "USR1");
      await second.remove();
      assert.ok(!Object.values(processes).some(({ identity }) => isAlive(identity)));
    });
  }
});
