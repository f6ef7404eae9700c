import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { CheckNodeResponseSchema } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { livenessKey, nodeKey, placementKey, vmKey } from "#store/kv/keys.ts";
import { leaseHolderCodec, nodeCodec, placementCodec, vmIntentCodec } from "#store/records/codecs.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { findReportedProblems, isUnknown, type NodeChecks } from "./find-reported-problems.ts";
import { toProblem } from "./to-problem.ts";

const NOW_MS = 1_700_000_000_000;
const DAY_MS = 86_400_000;
const GIBIBYTE = 2 ** 30;

const tables = createStoreTables(() => 0);
const { view } = tables;
const put = (key: string, value: Uint8Array) =>
  tables.put({ key, value, createRevision: 1n, modRevision: 1n, leaseId: undefined });
for (const id of ["a", "b", "down"]) put(nodeKey(id), nodeCodec.encode(aRegistration({ id })));
for (const id of ["a", "b"]) put(livenessKey(id), leaseHolderCodec.encode({ nodeId: id, instanceId: id }));
const intent = { ...intentOf("vm-1", 1), name: "db" };
put(vmKey(intent.id), vmIntentCodec.encode(intent));
put(placementKey(intent.id), placementCodec.encode(aPlacement({ vmId: intent.id, nodeId: "a" })));

type Answers = Readonly<Record<string, MessageInitShape<typeof CheckNodeResponseSchema>>>;

function checksOf(answers: Answers): NodeChecks {
  const messages = Object.entries(answers).map(([id, each]) => [id, create(CheckNodeResponseSchema, each)] as const);
  return { answers: new Map(messages), measured: new Map() };
}

function find(answers: Answers) {
  const survey = { view, nowMs: NOW_MS, projects: ["default"], isRecovering: false, isOpen: () => false };
  return findReportedProblems(survey, checksOf(answers)).map(toProblem);
}

const fileSystems = [
  { mountPoint: "/srv", sizeBytes: 10 * GIBIBYTE, usedBytes: 9.5 * GIBIBYTE, freeBytes: GIBIBYTE / 2 },
];
const filling = { fillingGuests: [{ vmId: intent.id, fileSystems }] };

test("a filling disk is a problem of its project, if the node of its VM says so", () => {
  const [problem, ...more] = find({ a: filling, b: filling });
  assert.deepEqual([problem?.title, problem?.project, more], ["A disk of VM db is nearly full", "default", []]);
  assert.equal(problem?.reason, "The file system at /srv is nearly full: 512 MiB are free.");
  assert.match(problem.advice, /^Delete files, or make it larger/);
  assert.deepEqual(find({ b: filling }), []);
});

test("a disk without free inodes is full, however many bytes it has", () => {
  const space = { sizeBytes: GIBIBYTE, usedBytes: 0, freeBytes: GIBIBYTE, inodes: 1_000, freeInodes: 0 };
  const [ofGuest] = find({
    a: { fillingGuests: [{ vmId: intent.id, fileSystems: [{ ...space, mountPoint: "/srv" }] }] },
  });
  assert.equal(ofGuest?.title, "A disk of VM db is full");
  assert.match(ofGuest.reason, /all its 1,000 inodes are used/);
  assert.match(
    find({ a: { fillingDisk: { ...space, freeInodes: 5 } } })[0]?.reason ?? "",
    /Only 5 of its 1,000 inodes/,
  );
});

test("a new leader does not end what a node has reported before that node has answered", () => {
  const [problem = assert.fail()] = find({ a: filling });
  const unknown = [undefined, checksOf({ b: {} }), checksOf({ a: {} })].map((each) => isUnknown(view, each, problem));
  assert.deepEqual(unknown, [true, true, false]);
});

test("a backend that is down is one problem for all nodes, and a project's own backend is that project's", () => {
  const site = { destination: "collector:4317", signal: "traces", error: "connection refused" };
  const own = { project: "default", signal: "logs", error: "status 401" };
  const problems = find({ a: { destinations: [site, own] }, b: { destinations: [site, { ...own, project: "gone" }] } });
  assert.deepEqual(
    problems.map(({ project, reason }) => [project, reason]),
    [
      ["", "Traces from a, b do not reach collector:4317: connection refused."],
      ["default", "Logs from a do not reach its destination: status 401."],
    ],
  );
});

test("a node's certificate is a problem two weeks before it expires", () => {
  const expiringIn = (days: number) => ({
    certificates: [{ role: "otlp_ca", expiryTime: timeToMessage(NOW_MS + days * DAY_MS) }],
  });
  const titles = [15, 13, -1].map((days) => find({ a: expiringIn(days) }).map(({ title }) => title));
  assert.deepEqual(titles, [[], ["A certificate of a expires soon"], ["A certificate of a has expired"]]);
});

test("a database with few connections left is a problem that says who has them, and why", () => {
  const database = {
    vmId: intent.id,
    system: "postgresql",
    used: 94,
    limit: 97,
    client: "group/web",
    clientShare: 0.85,
  };
  const findOne = (more: object) => find({ a: { fillingDatabases: [{ ...database, ...more }] } })[0] ?? assert.fail();
  const leak = findOne({ idleShare: 0.95 });
  assert.equal(leak.title, "PostgreSQL in VM db has few connections left");
  assert.equal(
    leak.reason,
    "94 of its 97 connections are in use. 85 % of them belong to web, and 95 % of those are idle.",
  );
  assert.match(leak.advice, /pool smaller.*`max_connections`/);
  assert.match(findOne({ waitingShare: 1 }).reason, /100 % of those wait for a lock\.$/);
  const full = findOne({ used: 0, limit: 0, client: "\u001b[2J" });
  assert.deepEqual([full.title, full.reason], ["PostgreSQL in VM db has no connection left", "It refuses new ones."]);
  assert.deepEqual(find({ b: { fillingDatabases: [database] } }), []);
});
