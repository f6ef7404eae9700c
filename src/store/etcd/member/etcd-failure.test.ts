import assert from "node:assert/strict";
import { test } from "node:test";
import { causeChain } from "#base/errors.ts";
import { diagnoseMemberEnd, isFinalProblem } from "./etcd-failure.ts";

const exitOne = { code: 1, signal: undefined };

function codeOf(line: string, exit: Parameters<typeof diagnoseMemberEnd>[0] = exitOne): string {
  const end = diagnoseMemberEnd(exit, ['{"level":"info","msg":"starting an etcd server"}', line], "/data");
  return end.code;
}

test("the last output of etcd becomes an error with a hint", () => {
  const lines = {
    DISK_FULL: [
      '{"level":"fatal","msg":"failed to create WAL","error":"write /data/wal/0.tmp: no space left on device"}',
      "panic: write /data/member/snap/db: no space left on device",
    ],
    TOOL_TOO_OLD: [
      '{"level":"fatal","msg":"invalid downgrade; server version is lower than determined cluster version"}',
      '{"level":"fatal","msg":"cluster cannot be downgraded (current version: 3.4.23 is lower than determined cluster version: 3.5)."}',
      String.raw`{"level":"fatal","msg":"discovery failed","error":"version \"3.7.0\" is not supported"}`,
    ],
    RESOURCES_EXHAUSTED: [
      '{"level":"fatal","msg":"file descriptor limit of etcd process is too low; please set higher","limit":100}',
      "runtime: failed to create new OS thread (have 5 already; errno=11)",
      "runtime/cgo: pthread_create failed: Resource temporarily unavailable",
    ],
    DATA_DIRECTORY_UNUSABLE: [
      '{"level":"panic","msg":"failed to create WAL","error":"file too large"}',
      '{"level":"fatal","msg":"discovery failed","error":"open /data/member/snap/db: permission denied"}',
    ],
    DATA_DIRECTORY_CORRUPT: [
      '{"level":"fatal","msg":"discovery failed","error":"walpb: crc mismatch"}',
      '{"level":"fatal","msg":"discovery failed","error":"wal: max entry size limit exceeded"}',
      "panic: failed to open database",
      "fatal error: fault",
    ],
    STORE_UNAVAILABLE: ['{"level":"fatal","msg":"something new"}', "Killed"],
  };
  for (const [code, texts] of Object.entries(lines)) {
    for (const text of texts) assert.equal(codeOf(text), code, text);
  }
});

test("a member that is killed after another one crashed is started again", () => {
  const line =
    '{"level":"warn","caller":"rafthttp/stream.go:436","msg":"lost TCP streaming connection with remote peer","remote-peer-id":"b3d9","error":"unexpected EOF"}';
  assert.equal(codeOf(line, { code: undefined, signal: "SIGKILL" }), "STORE_UNAVAILABLE");
});

test("a member that was removed from its cluster exits with 0 and reports it", () => {
  const line = '{"level":"warn","msg":"the member has been permanently removed from the cluster"}';
  assert.equal(codeOf(line, { code: 0, signal: undefined }), "MEMBER_REMOVED");
  assert.equal(codeOf("", { code: 0, signal: undefined }), "STORE_UNAVAILABLE");
});

test("a member that crashes after its own removal is removed, but not one that crashes after another's", () => {
  const crash = { code: 2, signal: undefined };
  const removalOf = (id: string): string =>
    `{"level":"info","msg":"removed member","cluster-id":"c1","local-member-id":"7ac6","removed-remote-peer-id":"${id}"}`;
  assert.equal(codeOf(removalOf("7ac6"), crash), "MEMBER_REMOVED");
  assert.equal(codeOf(removalOf("7ac61"), crash), "STORE_UNAVAILABLE");
});

test("the error contains the relevant lines, without stack traces", () => {
  const trace = Array.from({ length: 100 }, (_, index) => `\tgo.etcd.io/etcd/frame.go:${index}`);
  const end = diagnoseMemberEnd(
    exitOne,
    ["panic: failed to open database", "goroutine 1 [running]:", ...trace],
    "/data",
  );
  const text = causeChain(end).join("\n");
  assert.match(text, /panic: failed to open database/);
  assert.doesNotMatch(text, /frame\.go/);
});

test("after problems that are temporary or can be repaired, the member is started again", () => {
  const worth = (line: string, hasFailedToStart = true): boolean => {
    const end = diagnoseMemberEnd(exitOne, [line], "/data");
    return !isFinalProblem(end, hasFailedToStart);
  };
  assert.equal(worth("Killed"), true);
  assert.equal(worth("invalid downgrade"), true);
  assert.equal(worth("no space left on device"), true);
  assert.equal(worth("walpb: crc mismatch"), false);
  assert.equal(worth("panic: runtime error", false), true);
  assert.equal(worth("permission denied"), true);
  assert.equal(worth("read-only file system"), true);
});

test("an upgrade from the etcd of Debian 13 to 3.6 names the release that must come between", () => {
  const line = '{"level":"fatal","msg":"discovery failed","error":"membership: too many learner members in cluster"}';
  assert.match(diagnoseMemberEnd(exitOne, [line], "/data", true).hint ?? "", /latest release of etcd 3\.5/);
});
