import assert from "node:assert/strict";
import { test } from "node:test";
import {
  declaresHealthCheck,
  declaresVolumes,
  healthCheckOf,
  mayDeclareVolumes,
  volumesOfImage,
  withTraits,
} from "./container-traits.ts";

test("a health check runs as in Docker: directly, or with the image's shell", () => {
  const check = (Test: string[], more = {}) => healthCheckOf({ config: { Healthcheck: { Test }, ...more } });
  assert.deepEqual(check(["CMD", "curl", "a b"]), { command: ["curl", "a b"], timeoutSeconds: 30 });
  assert.deepEqual(check(["CMD-SHELL", "a || b"])?.command, ["/bin/sh", "-c", "a || b"]);
  assert.deepEqual(check(["CMD-SHELL", "a"], { Shell: ["/bin/bash", "-ec"] })?.command, ["/bin/bash", "-ec", "a"]);
  for (const none of [[], ["NONE"], ["CMD"]]) assert.equal(check(none), undefined);
  assert.equal(healthCheckOf({ config: { Healthcheck: { Test: ["CMD", "a"], Timeout: 2.5e9 } } })?.timeoutSeconds, 3);
});

test("every spelling of a volume's path gives the same path", () => {
  const Volumes = { "/data/": {}, data: {}, "//var/./lib/../db": {}, "/": {} };
  assert.deepEqual(volumesOfImage({ config: { Volumes } }), ["/data", "/var/db"]);
});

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
