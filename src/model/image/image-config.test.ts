import assert from "node:assert/strict";
import { test } from "node:test";
import { imageConfigOf } from "./image-config.ts";
import type { OciConfig } from "./oci-image.ts";

const of = (config: OciConfig["config"]) => imageConfigOf({ config });

test("a health check runs as in Docker: directly, or with the image's shell", () => {
  const commandOf = (Test: string[], more = {}) => of({ Healthcheck: { Test }, ...more }).healthCheck?.command;
  assert.deepEqual(commandOf(["CMD", "curl", "a b"]), ["curl", "a b"]);
  assert.deepEqual(commandOf(["CMD-SHELL", "a || b"]), ["/bin/sh", "-c", "a || b"]);
  assert.deepEqual(commandOf(["CMD-SHELL", "a"], { Shell: ["/bin/bash", "-ec"] }), ["/bin/bash", "-ec", "a"]);
  for (const none of [[], ["NONE"], ["CMD"]]) assert.equal(commandOf(none), undefined);
});

test("a health check keeps its times, and has Docker's for the others", () => {
  const Test = ["CMD", "a"];
  assert.deepEqual(of({ Healthcheck: { Test, Interval: 0 } }).healthCheck, {
    command: ["a"],
    ...{ intervalMs: 30_000, timeoutMs: 30_000, startPeriodMs: 0, startIntervalMs: 5_000, retries: 3 },
  });
  const times = { Interval: 1e9, Timeout: 2.5e9, StartPeriod: 60e9, StartInterval: 2e8, Retries: 7 };
  assert.deepEqual(of({ Healthcheck: { Test, ...times } }).healthCheck, {
    command: ["a"],
    ...{ intervalMs: 1_000, timeoutMs: 2_500, startPeriodMs: 60_000, startIntervalMs: 200, retries: 7 },
  });
});

test("every spelling of a volume's path gives the same path", () => {
  const Volumes = { "/data/": {}, data: {}, "//var/./lib/../db": {}, "/": {} };
  assert.deepEqual(of({ Volumes }).volumes, ["/data", "/var/db"]);
});

test("exposed ports are TCP unless they say otherwise, and odd ones are left out", () => {
  assert.deepEqual(of({ ExposedPorts: { "80": {}, "53/udp": {}, "0/tcp": {}, "9/sctp": {}, x: {} } }).exposedPorts, [
    { port: 80, protocol: "tcp" },
    { port: 53, protocol: "udp" },
  ]);
});

test("a stop signal may have every name that Docker accepts", () => {
  const signals = [undefined, "int", "RTMAX-1", "9", "SIGRTMIN+3"].map((StopSignal) => of({ StopSignal }).stopSignal);
  assert.deepEqual(signals, [15, 2, 63, 9, 37]);
  for (const StopSignal of ["$(reboot)", "SIGFOO", "0", "65"]) {
    assert.throws(() => of({ StopSignal }), /unknown stop signal/);
  }
});

test('`ENTRYPOINT [""]` is no entrypoint, as in Docker', () => {
  assert.deepEqual(of({ Entrypoint: [""], Cmd: ["serve"] }).entrypoint, []);
});

test("an image that names no user, or only a group, runs as root", () => {
  const users = [undefined, "", ":5", "web:5"].map((User) => of({ User }).user);
  assert.deepEqual(users, ["0", "0", "0:5", "web:5"]);
});
