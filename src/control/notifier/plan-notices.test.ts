import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { NotifierSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import { type Problem, ProblemSchema, ProblemSeverity, SilenceSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { NotificationsRecordSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { StoredNotifier } from "#kinds/declared/notifier.ts";
import { notifierLimits } from "#model/notifier.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { planNotices } from "./plan-notices.ts";

/** Times are seconds since the beginning of the story. */
interface Occurrence extends Partial<Problem> {
  readonly from: number;
  readonly to?: number;
  /** The problem is stored this long after its start. */
  readonly grace?: number;
}

const START_MS = Date.UTC(2027, 0, 9);
const at = (seconds: number) => timeToMessage(START_MS + seconds * 1000);
const WARNING = { severity: ProblemSeverity.WARNING };

/** Plans only when a problem changes or a plan has asked for it, as the leader does. Returns `SECOND EVENT ID`. */
function noticesOf(
  occurrences: readonly Occurrence[],
  { onlyFailures = false, awayUntil = 0 } = {},
): readonly string[] {
  const metadata = { name: "ops", project: "shop" };
  const notifier = create(NotifierSchema, { metadata, spec: { onlyFailures } }) as StoredNotifier;
  const changes = occurrences.flatMap(({ from, to = Infinity, grace = 0 }) => [from + grace, to]);
  const sent: string[] = [];
  let record = create(NotificationsRecordSchema);
  let count = 0;
  for (let now = 0; now < Infinity;) {
    const problems = occurrences
      .filter(({ from, grace = 0 }) => from + grace <= now)
      .map(({ from, to = Infinity, grace: _grace, ...fields }) => ({
        ...create(ProblemSchema, { id: "a", severity: ProblemSeverity.FAILURE, startTime: at(from) }),
        ...(to <= now && { endTime: at(to) }),
        ...fields,
      }));
    const plan = planNotices(record, {
      notifier,
      problems,
      nowMs: START_MS + now * 1000,
      newId: () => String(count++),
    });
    record = plan.record;
    assert.ok(record.waiting.length <= 2 * notifierLimits.waitingNotices);
    if (now >= awayUntil) {
      sent.push(
        ...record.waiting.map(({ problem }) => `${now} ${problem?.endTime ? "ended" : "opened"} ${problem?.id}`),
      );
      record = { ...record, waiting: [] };
    }
    now = Math.min(now + plan.lookAgainMs / 1000, ...[...changes, awayUntil].filter((time) => time > now));
  }
  return sent;
}

const flapping = (count: number, on: number, off: number): readonly Occurrence[] =>
  Array.from({ length: count }, (_, index) => ({ from: index * (on + off), to: index * (on + off) + on }));

describe("notices", () => {
  test("one opens a problem when it has lasted, and one ends it when it has stayed away", () => {
    assert.deepEqual(noticesOf([{ from: 0, to: 100 }]), ["10 opened a", "110 ended a"]);
  });

  test("what is over at once makes none, unless it keeps returning", () => {
    assert.deepEqual(noticesOf([{ from: 0, to: 6 }]), []);
    assert.deepEqual(noticesOf(flapping(100, 4, 16)), ["42 opened a", "2104 ended a"]);
  });

  test("a problem that flaps for a day makes four, and the last one says that it has ended", () => {
    for (const [on, off] of [
      [30, 30],
      [60, 100],
    ] as const) {
      const events = noticesOf(flapping(200, on, off)).map((line) => line.split(" ")[1]);
      assert.deepEqual(events, ["opened", "ended", "opened", "ended"]);
    }
    assert.equal(noticesOf(flapping(60, 60, 1400)).length, 6, "slow flapping takes one more return to be recognized");
  });

  test("a return that is stored only after a long grace makes no more than one that is stored at once", () => {
    for (const grace of [10, 45, 300]) {
      const story = flapping(20, grace + 15, 8).map((occurrence) => ({ ...occurrence, grace }));
      assert.ok(noticesOf(story).length <= (grace < 100 ? 4 : 6), `${grace} s: ${noticesOf(story).join()}`);
    }
  });

  test("a downtime of the cluster makes one, and none for its end", () => {
    assert.deepEqual(noticesOf([{ from: 0, to: 300, kind: "cluster_down" }]), ["10 opened a"]);
  });

  test("the problems of one project leave room for those of the cluster and of other projects", () => {
    const flood = Array.from({ length: 600 }, (_, index) => ({ id: `flood-${index}`, project: "shop", from: 0 }));
    const later = [
      { id: "daemon", from: 100 },
      { id: "failure", project: "blog", from: 100 },
      { id: "warning", project: "blog", from: 100, ...WARNING },
    ];
    const others = (awayUntil: number) =>
      noticesOf([...flood, ...later], { awayUntil }).filter((line) => !line.includes("flood"));
    assert.deepEqual(others(0), ["110 opened daemon", "110 opened failure", "110 opened warning"]);
    assert.deepEqual(others(200), ["200 opened daemon", "200 opened failure", "200 opened warning"]);
  });

  test("a problem that returns after an hour is a new one", () => {
    assert.deepEqual(noticesOf(flapping(2, 100, 3600)), [
      "10 opened a",
      "110 ended a",
      "3710 opened a",
      "3810 ended a",
    ]);
  });

  test("consequences make none while their cause lasts, and count as new if they outlast it", () => {
    const notices = noticesOf([
      { id: "node", from: 0, to: 100 },
      { id: "healing", causedBy: "node", from: 1, to: 100 },
      { id: "healing", from: 101, to: 105 },
      { id: "lasting", causedBy: "node", from: 1, to: 100 },
      { id: "lasting", from: 101 },
    ]);
    assert.deepEqual(notices, ["10 opened node", "110 ended node", "111 opened lasting"]);
  });

  test("a problem that gives way to another failure of its subject ends with that one", () => {
    const { subject } = create(ProblemSchema, { subject: { kind: "node", name: "node-2" } });
    const notices = noticesOf([
      { id: "silent", subject, from: 0, to: 100 },
      { id: "dead", subject, from: 100, to: 200 },
    ]);
    assert.deepEqual(notices, ["10 opened silent", "110 opened dead", "210 ended silent", "210 ended dead"]);
  });

  test("a consequence is reported to a notifier that does not see its cause", () => {
    assert.deepEqual(noticesOf([{ causedBy: "node", from: 0 }]), ["10 opened a"]);
  });

  test("a warning that becomes a failure is reported again, but not the other way round", () => {
    const story = [
      { from: 0, to: 100, ...WARNING },
      { from: 100, to: 200 },
      { from: 200, to: 300, ...WARNING },
    ];
    assert.deepEqual(noticesOf(story), ["10 opened a", "100 opened a", "420 ended a"]);
  });

  test("silenced problems, unwanted warnings and a notifier's own failure make none", () => {
    const subject = create(ProblemSchema, { subject: { kind: "notifier", name: "ops" } }).subject;
    const story = [
      { id: "silenced", from: 0, silence: create(SilenceSchema) },
      { id: "warning", from: 0, ...WARNING },
      { id: "own", from: 0, project: "shop", subject },
      { id: "other", from: 0, project: "blog", subject },
    ];
    assert.deepEqual(noticesOf(story, { onlyFailures: true }), ["10 opened other"]);
  });

  test("an absent receiver later gets the opening and the end, and more problems than the outbox holds", () => {
    const many = Array.from({ length: 120 }, (_, index) => ({ id: `many-${index}`, from: 200 }));
    const notices = noticesOf([{ from: 0, to: 100 }, ...many], { awayUntil: 1000 });
    assert.deepEqual(notices.slice(0, 2), ["1000 opened a", "1000 ended a"]);
    assert.deepEqual(
      notices.slice(2).map((line) => line.split(" ")[2]),
      many.map(({ id }) => id),
    );
  });

  test("none waits for a time that a wrong clock has written", () => {
    assert.deepEqual(noticesOf([{ from: 0, startTime: at(86_400) }]), ["0 opened a"]);
  });
});

test("a notice hides the password of a URL that the guest's node did not know", () => {
  const line = "cannot reach postgres://app:tuliptree@db/app";
  const fields = { id: "a", severity: ProblemSeverity.FAILURE, startTime: at(0) };
  const { record } = planNotices(create(NotificationsRecordSchema), {
    notifier: create(NotifierSchema, { metadata: { name: "ops", project: "shop" }, spec: {} }) as StoredNotifier,
    problems: [create(ProblemSchema, { ...fields, reason: line, evidence: { logLine: line } })],
    nowMs: START_MS + 600_000,
    newId: () => "1",
  });
  const shown = "cannot reach postgres://app:(not shown)@db/app";
  assert.partialDeepStrictEqual(record.waiting[0]?.problem, { reason: shown, evidence: { logLine: shown } });
});
