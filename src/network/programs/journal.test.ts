import assert from "node:assert/strict";
import { appendFileSync, mkdtempDisposableSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import fc from "fast-check";
import { followJournal, openJournal } from "./journal.ts";

const dir = mkdtempDisposableSync(join(tmpdir(), "blixard-journal-"));
after(() => dir.remove());
let count = 0;
const newPath = (): string => join(dir.path, `${count++}`);

function follow(path: string) {
  const values = new Map<string, number>();
  const reader = followJournal<number>(
    path,
    (key, value) => void (value === undefined ? values.delete(key) : values.set(key, value)),
  );
  return { values, ...reader };
}

test("a program knows what the daemon wrote, however late it reads and however often the daemon restarts", () => {
  const change = fc.tuple(fc.constantFrom("a", "b", "c", "ü\n"), fc.option(fc.nat(), { nil: undefined }));
  const steps = fc.array(fc.oneof({ weight: 30, arbitrary: change }, fc.constantFrom("read", "restart")), {
    maxLength: 400,
    size: "max",
  });
  const property = fc.property(steps, (all) => {
    const path = newPath();
    const expected = new Map<string, number>();
    const program = follow(path);
    let journal = openJournal<number>(path);
    journal.flush();
    for (const step of [...all, "read" as const]) {
      if (step === "restart") journal = openJournal(path);
      else if (step === "read") assert.deepEqual(program.read() && program.values, expected);
      else {
        const [key, value] = step;
        journal.set(key, value);
        journal.flush();
        if (value === undefined) expected.delete(key);
        else expected.set(key, value);
      }
    }
  });
  fc.assert(property, { numRuns: 20 });
});

test("one change among 10,000 entries writes one line, and the file does not grow for ever", () => {
  const path = newPath();
  const journal = openJournal<number>(path);
  for (let index = 0; index < 10_000; index++) journal.set(`${index}`, 0);
  journal.flush();
  const { size } = statSync(path);
  journal.set("5", 1);
  journal.flush();
  assert.equal(statSync(path).size - size, '["5",1]\n'.length);
  for (let round = 2; round < 9; round++) {
    for (const key of journal.entries.keys()) journal.set(key, round);
    journal.flush();
    assert.ok(statSync(path).size < 3 * size);
  }
});

test("a daemon that was killed in the middle of a line does no harm", () => {
  const path = newPath();
  const first = openJournal<number>(path);
  first.set("a", 1);
  first.flush();
  appendFileSync(path, '["b",');
  const program = follow(path);
  program.read();
  const second = openJournal<number>(path);
  second.set("c", 3);
  second.flush();
  program.read();
  assert.deepEqual(Object.fromEntries(program.values), { a: 1, c: 3 });
  rmSync(path);
  assert.equal(program.read(), false);
});

test("a line that is too long is left out, and the lines after it are read", () => {
  const path = newPath();
  appendFileSync(path, `["${"a".repeat(2 ** 20)}",1]\n["b",2]\n`);
  const program = follow(path);
  program.read();
  for (const values of [program.values, openJournal(path).entries]) assert.deepEqual([...values.values()], [2]);
});
