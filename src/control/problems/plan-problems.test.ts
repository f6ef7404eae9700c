import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type Problem, ProblemEvidenceSchema, ProblemSeverity, SilenceSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { nodeKey, problemKey, silenceKey } from "#store/kv/keys.ts";
import { nodeCodec, problemCodec, silenceCodec } from "#store/records/codecs.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import type { Finding } from "./finding.ts";
import { listProblems } from "./list-problems.ts";
import { type Facts, indexFindings, openProblemsOf, planProblems, problemLimits } from "./plan-problems.ts";
import { MAXIMUM_TEXT_LENGTH } from "./to-problem.ts";

function aFinding(name: string, more: Partial<Finding> = {}): Finding {
  const texts = { title: name, reason: "it has failed", advice: "Look.", path: `/vms/${name}` };
  return {
    kind: "down",
    project: "default",
    subject: { kind: "vm", name },
    severity: "warning",
    graceMs: 0,
    ...texts,
    ...more,
  };
}

const NO_ROOM = { key: "no room", predicates: ["waits", "wait"] } as const;

function waiting(count: number, more: Partial<Finding> = {}): readonly Finding[] {
  return Array.from({ length: count }, (_, index) => aFinding(`vm-${index}`, { sharedCause: NO_ROOM, ...more }));
}

function aList() {
  const tables = createStoreTables(() => 0);
  const { view } = tables;
  const value = nodeCodec.encode(aRegistration({ id: "n1", addresses: ["10.0.0.1"] }));
  tables.put({ key: nodeKey("n1"), value, createRevision: 1n, modRevision: 1n, leaseId: undefined });
  const keyOf = ({ id, startTime }: Problem): string => problemKey(`${id}-${timeFromMessage(startTime)}`);
  let nowMs = 1_700_000_000_000;
  const read = (query = {}): readonly Problem[] => listProblems(view, nowMs, { sees: () => true, ...query });
  return {
    read,
    titles: (query = {}) => read(query).map(({ title }) => title),
    silence(target: string): void {
      const silence = create(SilenceSchema, { target, project: "default", endTime: timeToMessage(nowMs + 60_000) });
      const stored = { ...silence, projectId: read()[0]?.projectId ?? "" };
      const key = silenceKey(`default~${target.replace("/", "~")}`);
      tables.put({ key, value: silenceCodec.encode(stored), createRevision: 1n, modRevision: 1n, leaseId: undefined });
    },
    /** Lets a second pass, and returns the number of writes. */
    survey(found: readonly Finding[], more: Partial<Facts> = {}): number {
      nowMs += 1000;
      const findings = indexFindings(found, openProblemsOf(view));
      const usual = { dueSinceMs: () => nowMs, evidenceOf: () => undefined, isUnknown: () => false };
      const changes = planProblems({ view, nowMs, findings, ...usual, ...more });
      for (const { previous, next } of changes) {
        if (next === undefined) tables.delete(keyOf(previous?.value ?? assert.fail()));
        else
          tables.put({
            key: keyOf(next),
            value: problemCodec.encode(next),
            createRevision: 1n,
            modRevision: 1n,
            leaseId: undefined,
          });
      }
      return changes.length;
    },
  };
}

test("a problem that stays as it is causes no write, and keeps its start and its evidence when its text changes", () => {
  const list = aList();
  list.survey([aFinding("a")], { evidenceOf: () => create(ProblemEvidenceSchema, { logLine: "no price" }) });
  const [{ id, startTime } = assert.fail()] = list.read();
  assert.equal(list.survey([aFinding("a")]), 0);
  list.survey([aFinding("a", { kind: "crash_loop", reason: "it ends" })]);
  assert.partialDeepStrictEqual(list.read(), [
    { id, startTime, reason: "It ends.", evidence: { logLine: "no price" } },
  ]);
});

test("a cause names its consequences and is as severe as the worst, but never hides an earlier problem", () => {
  const list = aList();
  const cause = aFinding("cause");
  list.survey([aFinding("earlier")]);
  const later = aFinding("later", { causes: [cause], severity: "failure" });
  list.survey([aFinding("earlier", { causes: [cause] }), later, cause]);
  assert.deepEqual(list.titles(), ["cause", "earlier"]);
  assert.partialDeepStrictEqual(list.read()[0], {
    severity: ProblemSeverity.FAILURE,
    reason: "It has failed. As a result: later.",
  });
});

test("a consequence that outlasts its cause becomes a problem of its own after another grace", () => {
  const list = aList();
  const cause = aFinding("cause");
  const consequence = aFinding("consequence", { causes: [cause] });
  list.survey([cause, consequence]);
  list.survey([consequence]);
  assert.deepEqual(list.titles(), []);
  list.survey([consequence]);
  assert.deepEqual(list.titles(), ["consequence"]);
});

test("a problem does not end while nobody knows", () => {
  const list = aList();
  list.survey([aFinding("a")]);
  list.survey([], { isUnknown: () => true });
  assert.deepEqual(list.titles(), ["a"]);
});

test("a problem that keeps returning has a record for each time, up to a limit", () => {
  const list = aList();
  for (let round = 0; round < 3 * problemLimits.endedOfProblem; round++) {
    list.survey([aFinding("a", { sinceMs: 1_600_000_000_000 })]);
    list.survey([]);
  }
  list.survey([]);
  const ended = list.read({ withEnded: true });
  assert.equal(ended.length, problemLimits.endedOfProblem);
  assert.equal(new Set(ended.map(({ id }) => id)).size, 1);
});

test("a return begins when it is seen, and not at a time that belongs to the occurrence before", () => {
  const list = aList();
  const finding = aFinding("a", { sinceMs: 1_600_000_000_000 });
  for (const found of [[finding], [], [], [], [finding]]) list.survey(found);
  const [second, first] = list.read({ withEnded: true });
  assert.equal(timeFromMessage(second?.startTime) - timeFromMessage(first?.endTime), 3000);
});

test("findings with one cause are one problem, from the first that is due until the last has passed", () => {
  const list = aList();
  const other = aFinding("other", { sharedCause: { ...NO_ROOM, key: "no image" } });
  list.survey(waiting(500), { dueSinceMs: (_id, { title }) => (title === "vm-7" ? 1 : undefined) });
  const [{ id } = assert.fail()] = list.read();
  assert.deepEqual(list.titles(), ["500 VMs wait: vm-0, vm-1, vm-10 and 497 more"]);
  list.survey([...waiting(500), other]);
  assert.equal(list.survey([...waiting(500), other]), 0);
  assert.deepEqual(list.titles().toSorted(), ["500 VMs wait: vm-0, vm-1, vm-10 and 497 more", "other"]);
  assert.equal(list.read({ withConsequences: true }).filter(({ causedBy }) => causedBy === id).length, 500);
  list.survey(waiting(1));
  assert.partialDeepStrictEqual(list.read(), [{ id, title: "1 VM waits: vm-0", partCount: 1 }]);
  list.survey([]);
  assert.deepEqual(list.titles({ withConsequences: true }), []);
});

test("problems that were open one by one join a summary, and keep their IDs and their starts", () => {
  const list = aList();
  list.survey(waiting(3, { sharedCause: undefined }));
  const before = list.read().map(({ id, startTime }) => ({ id, startTime }));
  list.survey(waiting(3));
  assert.deepEqual(list.titles({ withEnded: true }), ["3 VMs wait: vm-0, vm-1, vm-2"]);
  assert.partialDeepStrictEqual(list.read({ withConsequences: true }), before);
});

test("a summary does not hide a part that gets another trouble, and counts what is beyond the limit", () => {
  const list = aList();
  list.survey(waiting(problemLimits.openOfKind + 500));
  assert.deepEqual(list.titles(), ["1,500 VMs wait: vm-0, vm-1, vm-10 and others"]);
  const changed = [...waiting(2), aFinding("vm-2")];
  list.survey(changed);
  list.survey(changed);
  assert.deepEqual(list.titles().toSorted(), ["2 VMs wait: vm-0, vm-1", "vm-2"]);
});

test("a summary is silent only while all its parts are", () => {
  const list = aList();
  list.survey(waiting(2));
  const silenced = () => list.read({ withConsequences: true }).flatMap(({ silence, title }) => (silence ? title : []));
  list.silence("vm/vm-0");
  assert.deepEqual(silenced(), ["vm-0"]);
  list.silence("vm/vm-1");
  assert.equal(silenced().length, 3);
});

test("beyond the limit of a kind, the others are counted, and those that are open stay", () => {
  const list = aList();
  const many = (prefix: string, count: number) =>
    Array.from({ length: count }, (_, index) => aFinding(`${prefix}${index}`));
  list.survey(many("old", problemLimits.openOfKind));
  list.survey([
    ...many("new", 1500),
    ...many("old", problemLimits.openOfKind),
    aFinding("other", { kind: "unhealthy" }),
  ]);
  const others = list.titles({ withEnded: true }).filter((title) => !title.startsWith("old"));
  assert.deepEqual(others.toSorted(), ["1,500 more problems are of the kind down", "other"]);
});

test("what a guest has written stays one short line", () => {
  const list = aList();
  list.survey([aFinding("a", { reason: `x\u001B[2J\n${"😀".repeat(MAXIMUM_TEXT_LENGTH)}` })]);
  const reason = list.read()[0]?.reason ?? "";
  assert.match(reason, /^x \[2J 😀+.?…$/u);
  assert.ok(reason.length <= MAXIMUM_TEXT_LENGTH);
});

test("the problem of a project has the names of nodes in place of their addresses", () => {
  const list = aList();
  const reason = "Cannot connect to 10.0.0.1:7001.";
  list.survey([aFinding("own", { reason }), aFinding("node", { reason, project: "", severity: "failure" })]);
  assert.deepEqual(
    list.read().map((problem) => problem.reason),
    [reason, "Cannot connect to n1:7001."],
  );
});
