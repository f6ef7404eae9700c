import assert from "node:assert/strict";
import { test } from "node:test";
import { declaresHealthCheck, declaresVolumes, mayDeclareVolumes, withTraits } from "./container-traits.ts";

test("the command line says what an image declares, and keeps its end", () => {
  const config = { Volumes: { "/data": {} }, Healthcheck: { Test: ["CMD", "true"] } };
  const commandLine = withTraits("quiet -- single", { config });
  assert.match(commandLine, / quiet -- single$/);
  assert.deepEqual([declaresVolumes({ commandLine }), declaresHealthCheck({ commandLine })], [true, true]);
});

test("only an image that says so has no volumes", () => {
  const commandLine = "blixard.workload=container";
  assert.equal(mayDeclareVolumes({ commandLine }), true);
  assert.equal(mayDeclareVolumes({ commandLine: withTraits(commandLine, {}) }), false);
});
