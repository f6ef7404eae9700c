import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { localTimeText, parseTypedTime, periodText, resolvePeriod } from "./typed-time.ts";

const zone = process.env["TZ"];
before(() => void (process.env["TZ"] = "Europe/Berlin"));
after(() => void (zone === undefined ? delete process.env["TZ"] : (process.env["TZ"] = zone)));

/** It is Monday, 9:30 in Berlin, and summer time began yesterday. */
const NOW_MS = Date.parse("2027-03-29T07:30Z");
const utcOf = (timeMs = 0): string => new Date(timeMs).toISOString().replace(/(:00)?\.000Z$/, "");

test("a typed time is in the local zone, and means the latest one that has passed", () => {
  const expected = {
    "90s": "2027-03-29T07:28:30",
    "2 hours ago": "2027-03-29T05:30",
    "1w": "2027-03-22T07:30",
    now: "2027-03-29T07:30",
    "9:05": "2027-03-29T07:05",
    "10:05": "2027-03-28T08:05",
    "12am": "2027-03-28T22:00",
    "3:15 PM": "2027-03-28T13:15",
    "07:05 UTC": "2027-03-29T07:05",
    yesterday: "2027-03-27T23:00",
    "yesterday at 14:05": "2027-03-28T12:05",
    "sat 14:05": "2027-03-27T13:05",
    "2027-01-31": "2027-01-30T23:00",
    "2027-01-31 14:00": "2027-01-31T13:00",
    "2027-01-31T14:00Z": "2027-01-31T14:00",
    "2027-01-31T14:00:07.250-05:30": "2027-01-31T19:30:07.250Z",
  };
  const read = Object.keys(expected).map((text) => [text, utcOf(parseTypedTime(text)?.(NOW_MS).startMs)]);
  assert.deepEqual(Object.fromEntries(read), expected);
});

test("what is no time is refused, and never guessed", () => {
  const texts = ["", "10", "1M", "25:00", "10:61", "13pm", "2027-02-30", "soon", "soon 10:05", "10:05 CET", "1 0m"];
  assert.deepEqual(texts.filter(parseTypedTime), []);
});

test("a period ends on the day on which it begins, and a time alone means all of its minute or day", () => {
  const textOf = (typed: Readonly<Record<string, string>>): string => {
    const times = Object.entries(typed).map(([name, text]) => [name, parseTypedTime(text)]);
    const { startMs = 0, endMs = 0 } = resolvePeriod(Object.fromEntries(times), NOW_MS);
    return periodText({ startMs, endMs });
  };
  assert.equal(textOf({ since: "sat 10:00", until: "10:30" }), "from 2027-03-27 10:00 to 10:30 (UTC+01:00)");
  assert.equal(textOf({ since: "23:00", until: "1:00" }), "from 2027-03-28 23:00 to 2027-03-29 01:00 (UTC+02:00)");
  assert.equal(textOf({ at: "9:05:40" }), "from 2027-03-29 09:05 to 09:06 (UTC+02:00)");
  assert.equal(textOf({ at: "yesterday" }), "from 2027-03-28 00:00 to 2027-03-29 00:00 (UTC+02:00)");
  assert.equal(parseTypedTime(localTimeText(NOW_MS + 7000))?.(0).startMs, NOW_MS + 7000);
});
