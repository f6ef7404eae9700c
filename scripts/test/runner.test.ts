import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { type Job, NO_TESTS, type Outcome } from "./job.ts";
import { judge, planSecondRun } from "./judge.ts";
import { listJobs, matchesAny, selectJobs } from "./list-jobs.ts";
import { createMark, endMarkedProcesses } from "./marked-processes.ts";
import { planGate, planRunOrder } from "./plan-gate.ts";
import { listFiles } from "./repository.ts";
import { runProcess } from "./run-process.ts";
import { createSources } from "./sources.ts";
import { SUITES, VARIANTS } from "./suites.ts";

const files = listFiles();
const jobs = listJobs(files);
const jobOf = (name: string): Job => jobs.find((job) => job.name === name) ?? assert.fail(`no job ${name}`);

describe("the table of suites", () => {
  it("gives every test file to the gate, and refuses a file that no command would run", () => {
    const missing = files.filter((file) => file.endsWith(".test.ts") && !jobs.some((job) => job.name === file));
    assert.deepEqual(missing, []);
    assert.throws(() => listJobs(["test/new/one.test.ts"]), /belongs to no suite/);
  });

  it("names only files that exist", () => {
    const tests = files.filter((file) => file.endsWith(".test.ts"));
    const patterns = [...SUITES, ...Object.values(VARIANTS)].flatMap((suite) => suite.files);
    assert.deepEqual(
      patterns.filter((pattern) => !tests.some((file) => matchesAny(file, [pattern]))),
      [],
    );
  });

  it("lets `npm test` run with only what the setup installs", () => {
    assert.deepEqual(
      selectJobs(jobs, ["quick"], false).flatMap(({ needs }) => needs),
      [],
    );
  });

  it("selects the variants of a file only for the gate, and refuses a name that selects nothing", () => {
    const file = "test/cluster/private-networks.test.ts";
    const namesOf = (hasVariants: boolean): string[] => selectJobs(jobs, [file], hasVariants).map(({ name }) => name);
    assert.deepEqual(namesOf(false), [file]);
    assert.deepEqual(namesOf(true), [file, `${file}@long`]);
    assert.throws(() => selectJobs(jobs, [file, "test/clustre"], false), /no tests in test\/clustre/);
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

describe("a second run", () => {
  const failure = (name: string, detail = "waited for the guest"): Outcome => ({
    job: jobOf(name),
    result: "failed",
    durationMs: 1,
    tests: NO_TESTS,
    details: [detail],
  });
  const guest = "test/e2e/guest.test.ts";

  it("is given to a file with real guests", () => {
    assert.deepEqual(planSecondRun([failure(guest)]), [jobOf(guest)]);
  });

  it("is not given after a daemon has died, data may be lost, or a test without guests has failed", () => {
    assert.deepEqual(planSecondRun([failure(guest, "Error: a daemon ended by itself with 1")]), []);
    assert.deepEqual(planSecondRun([failure(guest), failure("test/e2e/runtime-backups.test.ts")]), []);
    assert.deepEqual(planSecondRun([failure(guest), failure("test/integration/apply.test.ts")]), []);
  });
});

describe("the status of the gate", () => {
  const texts: Readonly<Record<string, string>> = {
    "src/a/one.test.ts": 'import { one } from "./one.ts";',
    "src/a/one.ts": 'const { base } = await import("#base/base.ts");',
    "src/a/two.test.ts": 'import { two } from "./two.ts";',
  };
  const names = ["src/a/one.test.ts", "src/a/two.test.ts", ...["a", "b", "c", "d"].map((n) => `test/s3/${n}.test.ts`)];
  const [one = "", two = "", failed = "", unknown = "", withDaemon = "", newer = ""] = names;
  const passedAt = (commit: string) => ({ result: "passed", durationMs: 1, commit }) as const;

  it("lists what failed, what never ran, and what ran before its sources changed, in this order", () => {
    const gaps = planGate({
      jobs: selectJobs(listJobs(names), names, true),
      record: {
        [one]: passedAt("aa"),
        [two]: passedAt("aa"),
        [failed]: { ...passedAt("bb"), result: "failed" },
        [unknown]: passedAt("cc"),
        [withDaemon]: passedAt("aa"),
      },
      changesSince: new Map([
        ["aa", [".ci/gate.json", "docs/README.md", "src/a/x.test.ts", "src/base/base.ts", "src/b.ts"]],
      ]),
      isSourceOf: createSources((file) => texts[file]),
    });
    assert.deepEqual(
      gaps.map(({ kind, job, reason }) => `${kind}: ${job.name} ${reason}`),
      [
        `failed: ${failed} at bb`,
        `never ran: ${newer} `,
        `outdated: ${unknown} it ran at cc, which this checkout does not have`,
        `outdated: ${withDaemon} src/base/base.ts and 1 more changed since aa`,
        `outdated: ${one} src/base/base.ts changed since aa`,
      ],
    );
  });
});

describe("the order of the gate", () => {
  it("starts the KVM hosts after all other jobs, and joins them to a cluster last", () => {
    const cluster = jobOf("test/kvm/cluster/migration.test.ts");
    const single = jobOf("test/kvm/guests.test.ts");
    const others = [jobOf("bench/failover.ts"), jobOf("check:types")];
    assert.deepEqual(planRunOrder([cluster, single, ...others], jobs), [...others, single, cluster]);
  });
});
