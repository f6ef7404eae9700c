// Every test file belongs to one of the three commands that CONTRIBUTING.md describes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { planRun } from "../scripts/long/plan-run.ts";
import { listJobs, matchesAny, selectJobs } from "../scripts/test/list-jobs.ts";
import { listFiles, repositoryDir } from "../scripts/test/repository.ts";
import { SUITES, VARIANTS } from "../scripts/test/suites.ts";

const files = listFiles();
const tests = files.filter((file) => /\.test\.[cm]?[jt]sx?$/.test(file));
const jobs = listJobs(files);

describe("the test commands", () => {
  test("`.ci/run` and `npm run long -- --all` together run every test file once", () => {
    const script = readFileSync(join(repositoryDir, ".ci/run"), "utf8");
    const inCi = [...script.matchAll(/^npm test(?: -- (\w+))?$/gm)].map(([, name = "quick"]) => name);
    const inLongRun = planRun({ commit: "", seed: 0, names: [], all: true }, []).names;
    const run = [inCi, inLongRun].flatMap((names) => selectJobs(jobs, names)).map(({ name }) => name);
    assert.deepEqual(run.filter((name) => tests.includes(name)).toSorted(), tests.toSorted());
    assert.equal(run.length, jobs.length);
  });

  test("a test file that no command would run is refused", () => {
    assert.throws(() => listJobs(["test/new/one.test.ts"]), /belongs to no suite/);
  });

  test("the table of suites names only files that exist", () => {
    const patterns = [...SUITES, ...Object.values(VARIANTS)].flatMap((suite) => suite.files);
    assert.deepEqual(
      patterns.filter((pattern) => !tests.some((file) => matchesAny(file, [pattern]))),
      [],
    );
  });

  test("`npm test` needs only what the setup installs", () => {
    assert.deepEqual(
      selectJobs(jobs, ["quick"]).flatMap(({ needs }) => needs),
      [],
    );
  });
});
