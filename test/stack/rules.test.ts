/** The shipped rules and their tests with a current Prometheus. Since 3.0, a range begins a little later. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { globSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { backendPath } from "./support/backends.ts";

const prometheusDir = join(import.meta.dirname, "../../deploy/prometheus");
const files = globSync("tests/*.yaml", { cwd: prometheusDir }).toSorted();

test("there are tests of the rules", () => assert.ok(files.length > 0));

for (const file of files) {
  test(`the rules pass ${file} with a current promtool`, async () => {
    const promtool = backendPath("promtool");
    const { stdout } = await promisify(execFile)(promtool, ["test", "rules", file], { cwd: prometheusDir });
    assert.match(stdout, /SUCCESS/);
  });
}

test("a current promtool accepts the shipped configuration", async () => {
  const promtool = backendPath("promtool");
  const { stdout } = await promisify(execFile)(promtool, ["check", "config", "prometheus.yml"], { cwd: prometheusDir });
  assert.match(stdout, /SUCCESS/);
});
