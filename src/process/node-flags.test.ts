import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { NODE_FLAGS } from "./node-flags.ts";

test("a loop that shares its counter with a closure counts correctly", () => {
  const program = `${sumPositions.toString()}; console.log(sumPositions(20_000_000))`;
  const sum = execFileSync(process.execPath, [...NODE_FLAGS.command, "--eval", program], { encoding: "utf8" });
  assert.equal(sum, "50000020000002\n");
});

/** The sum of every position at which a round begins. The closure moves the position on. */
function sumPositions(end: number): number {
  let position = 0;
  const skip = (steps: number): void => {
    let left = steps;
    while (left > 0) {
      position++;
      left--;
    }
  };
  let sum = 0;
  while (position < end) {
    position++;
    skip(position & 3);
    sum += position;
  }
  return sum;
}
