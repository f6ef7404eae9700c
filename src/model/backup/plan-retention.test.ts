import assert from "node:assert/strict";
import { describe, it } from "node:test";
import fc from "fast-check";
import { type ClockJump, followClock } from "../measured-time.ts";
import { planExpiry, type RetainedBackup, type Retention } from "./plan-retention.ts";

const DAY_MS = 24 * 3_600_000;
const NONE: Retention = { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0 };
const at = (id: string, verified?: RetainedBackup["verified"]): RetainedBackup => ({
  id,
  timeMs: Date.parse(`2026-${id}Z`),
  sequence: Date.parse(`2026-${id}Z`),
  verified,
});

function kept(backups: readonly RetainedBackup[], rules: Partial<Retention>, timeZone?: string): readonly string[] {
  const expired = planExpiry(backups, { ...NONE, ...rules }, { nowMs: Date.parse("2026-03-10"), jumps: [] }, timeZone);
  return backups.flatMap(({ id }) => (expired.includes(id) ? [] : [id])).toReversed();
}

/** Makes a backup each day. Returns the days on which they expire, by their own days. */
function daysOfExpiry(retention: Retention, errorInDays: (day: number) => number): ReadonlyMap<number, number> {
  const ends = new Map<number, number>();
  const backups: RetainedBackup[] = [];
  let jumps: readonly ClockJump[] = [];
  const timeOf = (day: number, errorDays: number): number =>
    Date.parse("2026-01-01T03:00Z") + (day + errorDays) * DAY_MS;
  for (let day = 0; day < 130; day++) {
    const nowMs = timeOf(day, errorInDays(day));
    jumps = followClock({ timeMs: timeOf(day, errorInDays(day - 1)), jumps }, nowMs);
    backups.push({ id: String(day), timeMs: nowMs, sequence: day });
    const left = backups.filter(({ sequence }) => !ends.has(sequence));
    for (const id of planExpiry(left, retention, { nowMs, jumps })) ends.set(Number(id), day);
  }
  return ends;
}

describe("retention", () => {
  // 1 March 2026 is a Sunday.
  const times = [
    "01-10T03:00",
    "02-27T03:00",
    "03-01T03:00",
    "03-01T23:30",
    "03-02T03:00",
    "03-02T03:30",
    "03-03T03:00",
  ];
  const backups = times.map((time) => at(time));

  it("keeps everything without a rule", () => assert.deepEqual(kept(backups, {}), times.toReversed()));

  it("keeps the newest backup of each period that has one", () => {
    assert.deepEqual(kept(backups, { last: 3 }), ["03-03T03:00", "03-02T03:30", "03-02T03:00"]);
    assert.deepEqual(kept(backups, { hourly: 3 }), ["03-03T03:00", "03-02T03:30", "03-01T23:30"]);
    assert.deepEqual(kept(backups, { daily: 4 }), ["03-03T03:00", "03-02T03:30", "03-01T23:30", "02-27T03:00"]);
    assert.deepEqual(kept(backups, { weekly: 3 }), ["03-03T03:00", "03-01T23:30", "01-10T03:00"]);
    assert.deepEqual(kept(backups, { monthly: 2 }), ["03-03T03:00", "02-27T03:00"]);
  });

  it("keeps what any rule keeps", () => {
    assert.deepEqual(kept(backups, { last: 2, monthly: 2 }), ["03-03T03:00", "03-02T03:30", "02-27T03:00"]);
  });

  it("counts days in the time zone of the policy", () => {
    assert.deepEqual(kept(backups, { daily: 3 }, "Europe/Berlin"), ["03-03T03:00", "03-02T03:30", "03-01T03:00"]);
  });

  it("never lets backups that failed their test push out a good one", () => {
    const tested = [
      at("03-01T03:00", "passed"),
      at("03-02T03:00"),
      at("03-03T03:00", "failed"),
      at("03-04T03:00", "failed"),
    ];
    assert.deepEqual(kept(tested, { last: 1 }), ["03-04T03:00", "03-02T03:00", "03-01T03:00"]);
  });

  it("never lets a backup from the future push out another one", () => {
    assert.deepEqual(kept([...backups, at("04-09T03:00")], { daily: 2 }), [
      "04-09T03:00",
      "03-03T03:00",
      "03-02T03:30",
    ]);
  });

  it("knows that a backup from a clock that was ahead is old, also when its time has come", () => {
    assert.deepEqual(kept([...backups, { ...at("03-09T03:00"), sequence: 1 }], { last: 1 }), ["03-03T03:00"]);
  });

  it("removes no backup earlier because of a clock that becomes wrong after it, however far and for how long", () => {
    const anError = fc.record({
      fromDay: fc.nat(80),
      forDays: fc.nat(80),
      byDays: fc.integer({ min: -400, max: 400 }),
    });
    const aRule = fc.tuple(fc.constantFrom("daily", "weekly", "monthly"), fc.integer({ min: 1, max: 3 }));
    const property = fc.property(anError, aRule, ({ fromDay, forDays, byDays }, [rule, count]) => {
      const retention = { ...NONE, [rule]: count };
      const right = daysOfExpiry(retention, () => 0);
      const wrong = daysOfExpiry(retention, (day) => (day > fromDay && day <= fromDay + forDays ? byDays : 0));
      // The others are replaced within their period, for which any backup may stand.
      const lastOfPeriods = [...right].filter(([day, endDay]) => day < fromDay && endDay > day + 1);
      for (const [day, endDay] of lastOfPeriods) assert.ok((wrong.get(day) ?? Infinity) >= endDay, `day ${day}`);
    });
    fc.assert(property, {
      numRuns: 30,
      examples: [
        [{ fromDay: 1, forDays: 1, byDays: -2 }, ["daily", 3]],
        [{ fromDay: 11, forDays: 1, byDays: -2 }, ["weekly", 2]],
      ],
    });
  });

  it("keeps two months more after a long jump, and only for the backups from before it", () => {
    const jumps = [{ timeMs: Date.parse("2026-03-04"), leadMs: 52 * DAY_MS }];
    const dates = ["02-27T03:00", "03-03T03:00", "04-25T03:00", "05-01T03:00", "06-01T03:00", "07-01T03:00"];
    const expired = (count: number) =>
      planExpiry(
        dates.slice(0, count).map((date) => at(date)),
        { ...NONE, monthly: 2 },
        { nowMs: Infinity, jumps },
      );
    assert.deepEqual([expired(4), expired(5)], [[], ["04-25T03:00", "02-27T03:00"]]);
  });

  it("gives up no month for one to which a clock had fallen back", () => {
    const behind = { ...at("01-01T03:00"), sequence: Date.parse("2026-03-04") };
    const monthly = [at("02-27T03:00"), at("03-03T03:00"), behind, at("03-05T03:00")];
    assert.deepEqual(kept(monthly, { monthly: 2 }), ["03-05T03:00", "01-01T03:00", "02-27T03:00"]);
  });

  it("keeps one more period for each turn of a leader whose clock is ahead", () => {
    const dates = ["03-01T03:00", "03-02T01:00", "03-02T03:00", "04-01T23:00", "03-02T23:30", "04-02T00:30"];
    const turns = dates.map((date, sequence) => ({ ...at(date), sequence }));
    const present = { nowMs: Date.parse("2026-04-03"), jumps: [{ timeMs: Date.parse("2026-03-03"), leadMs: DAY_MS }] };
    assert.deepEqual(planExpiry(turns, { ...NONE, daily: 2 }, present), ["03-02T01:00"]);
  });

  it("removes nothing if all have failed their test", () => {
    assert.equal(kept([at("03-03T03:00", "failed"), at("03-04T03:00", "failed")], { last: 1 }).length, 2);
  });
});

describe("a volume that has left its VM", () => {
  it("keeps its last backup, even if that has failed its test", () => {
    const backups = [
      { ...at("03-01T00:00"), volumes: ["tested"] },
      { ...at("03-02T00:00", "failed"), volumes: ["tested", "untested"] },
      { ...at("03-03T00:00", "failed"), volumes: ["tested", "untested"] },
      at("03-04T00:00"),
    ];
    assert.deepEqual(kept(backups, { last: 1 }), ["03-04T00:00", "03-03T00:00", "03-01T00:00"]);
  });
});
