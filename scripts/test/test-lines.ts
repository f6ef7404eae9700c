/** What the process of test files tells the runner: one line of JSON for each test, as soon as it begins and ends. */
import type { TestEvent } from "node:test/reporters";
import { inspect } from "node:util";

export type TestLine =
  /** The lines after this one belong to this file. */
  | { readonly kind: "file"; readonly file: string }
  | { readonly kind: "began"; readonly name: string }
  | { readonly kind: "passed" }
  | { readonly kind: "skipped"; readonly name: string; readonly reason: string }
  | { readonly kind: "failed"; readonly name: string; readonly error: string }
  /** All tests have ended. */
  | { readonly kind: "end" };

/** @property timeMs since the process started */
export type TimedLine = TestLine & { readonly timeMs: number };

/** The beginning of the name of a test that only marks where the tests of a file begin. */
export const FILE_MARK = "the tests of the file ";

export function lineOf({ type, data }: TestEvent): TestLine | undefined {
  if (type === "test:summary") return { kind: "end" };
  if (type === "test:dequeue") {
    const { name } = data;
    return name.startsWith(FILE_MARK) ? { kind: "file", file: name.slice(FILE_MARK.length) } : { kind: "began", name };
  }
  if (type === "test:fail") {
    const { error } = data.details;
    // It only repeats the failure of a test inside it.
    if ("failureType" in error && error.failureType === "subtestsFailed") return undefined;
    return { kind: "failed", name: data.name, error: inspect(error.cause ?? error.message, { depth: 4 }) };
  }
  if (type !== "test:pass" || data.name.startsWith(FILE_MARK)) return undefined;
  const reason = data.skip ?? data.todo ?? false;
  if (reason !== false) return { kind: "skipped", name: data.name, reason: String(reason) };
  return data.details.type === "suite" ? undefined : { kind: "passed" };
}
