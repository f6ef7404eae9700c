import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import type { Job, Outcome } from "./job.ts";
import { judge } from "./judge.ts";
import { listJobs, selectJobs } from "./list-jobs.ts";
import { createMark, endMarkedProcesses } from "./marked-processes.ts";
import { planOrder } from "./plan-order.ts";
import { listFiles } from "./repository.ts";
import { runProcess } from "./run-process.ts";

const jobs = listJobs(listFiles());
const jobOf = (name: string): Job => jobs.find((job) => job.name === name) ?? assert.fail(`no job ${name}`);

describe("the selection of jobs", () => {
  const file = "test/simulation/simulator.test.ts";
  const namesOf = (...names: string[]): string[] => selectJobs(jobs, names).map(({ name }) => name);

  it("has a variant of a file only if that is named", () => {
    assert.deepEqual(namesOf(file), [file]);
    assert.deepEqual(namesOf(`${file}@many-seeds`), [`${file}@many-seeds`]);
    assert.deepEqual(
      namesOf("test/simulation/").filter((name) => name.startsWith(file)),
      [file],
    );
  });

  it("refuses a name that selects nothing", () => {
    assert.throws(() => namesOf(file, "test/clustre"), /no tests in test\/clustre/);
  });
});

describe("a run of test files", () => {
  /** Runs these texts as files that share one process. */
  async function run(context: TestContext, texts: readonly string[], limitMs = 600_000): Promise<Outcome[]> {
    const folder = mkdtempSync(join(tmpdir(), "blixard-runner-"));
    context.after(() => rmSync(folder, { recursive: true }));
    const [first = assert.fail(), ...others] = texts.map((text, index) => {
      const file = join(folder, `${index}.test.mjs`);
      writeFileSync(file, `import { describe, test } from "node:test";\n${text}`);
      return { ...jobOf("test/tidy.test.ts"), name: file, file, sharedProcess: "test-of-the-runner", limitMs };
    });
    return judge([first, ...others], await runProcess([first, ...others], [], new AbortController().signal));
  }

  it("passes only files whose tests all ran and passed, and names what was waived", async (context) => {
    const outcomes = await run(context, [
      `test("good", () => {});`,
      `describe("suite", () => { test("bad", () => { throw new Error("the reason"); }); });`,
      `test("good", () => {}); describe("silent", { skip: "no tool" }, () => {});`,
      `test("good", () => {}); test("waived", { skip: "waived: root" }, () => {});`,
      ``,
      `throw new Error("it cannot load");`,
    ]);
    const expected = [/^passed $/, /^failed ✖ bad\nError: the reason/, /^failed ✖ silent\n.*nobody has waived/];
    expected.push(/^waived waived: root$/, /^failed It ran no test/, /^failed .*\nError: it cannot load/);
    for (const [index, { result, details }] of outcomes.entries()) {
      assert.match(`${result} ${details.join("")}`, expected[index] ?? assert.fail());
    }
  });

  it("fails a file whose process ends early", async (context) => {
    const [outcome] = await run(context, [
      `test("good", () => {}); test("last", () => process.exit(0)); test("never");`,
    ]);
    assert.match(outcome?.details.join("") ?? "", /ended with 0 before its last test/);
  });

  it("ends a file that hangs", async (context) => {
    const [outcome] = await run(context, [`test("waits", () => new Promise(() => setInterval(() => {}, 100)));`], 500);
    assert.equal(outcome?.result, "failed");
    assert.match(outcome.details.join(""), /ended after its limit/);
  });

  it("ends a detached process with an empty environment, like a guardian", async () => {
    const { mark, prefix } = createMark();
    const [program, ...args] = [...prefix, "env", "-i", "setsid", "--fork", "sh", "-c", "echo; exec sleep 1000"];
    const child = spawn(program, args);
    const ended = once(child, "close");
    await once(child.stdout, "data");
    assert.match((await endMarkedProcesses(mark, 0)).join(), /sleep 1000/);
    await ended;
  });

  it("has closed devices and a network of its own, and cannot change those of the machine", async (context) => {
    if (!hasRoot(context)) return;
    const { mode } = statSync("/dev/net/tun");
    const [outcome] = await run(context, [
      `import { readdirSync, statSync } from "node:fs";
       test("network", (t) => t.assert.deepEqual(readdirSync("/sys/class/net").filter((name) => /^(eth|en|card)/.test(name)), ["card"]));
       test("closed", (t) => t.assert.equal(statSync("/dev/net/tun").mode & 0o777, 0o600));
       test("its own", (t) => t.assert.notEqual(statSync("/dev/net/tun").dev, ${statSync("/dev/net/tun").dev}));`,
    ]);
    assert.deepEqual(outcome?.details, []);
    assert.equal(statSync("/dev/net/tun").mode, mode);
  });
});

describe("the order of jobs", () => {
  const orderOf = (names: string[], durations = {}) => planOrder(names.map(jobOf), durations).map(({ name }) => name);

  it("begins with the longest process, and takes a job that never ran for a long one", () => {
    const [lint, types, format] = ["check:lint", "check:types", "check:format"];
    const shared = ["test/tidy.test.ts", "test/wording.test.ts"] as const;
    const durations = { [lint]: 10, [types]: 30, [shared[0]]: 9, [shared[1]]: 9 };
    assert.deepEqual(orderOf([lint, ...shared, types, format], durations), [format, types, ...shared, lint]);
  });

  it("begins with the jobs that run alone, and ends with those on the KVM hosts, in their order", () => {
    const hosts = ["test/kvm/guests.test.ts", "test/kvm/cluster/migration.test.ts"] as const;
    const [alone, other] = ["test/simulation/simulator.test.ts@many-seeds", "check:types"];
    assert.deepEqual(orderOf([...hosts, other, alone], { [hosts[0]]: 1, [alone]: 1 }), [alone, other, ...hosts]);
  });
});
