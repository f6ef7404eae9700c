/**
 * The process of one or more test files: `run-files.ts RESULTS FILE…`. It prints the usual report, and appends the lines
 * of `test-lines.ts` to the file RESULTS.
 */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "node:test";
import { spec, type TestEvent } from "node:test/reporters";
import { lineOf } from "./test-lines.ts";

const resultsPath = process.argv[2] ?? "";

run({ files: [join(import.meta.dirname, "load-files.ts")], isolation: "none" })
  .compose(async function* (events: AsyncIterable<TestEvent>) {
    for await (const event of events) {
      const line = lineOf(event);
      if (line !== undefined)
        appendFileSync(resultsPath, `${JSON.stringify({ ...line, timeMs: performance.now() })}\n`);
      if (event.type === "test:fail") process.exitCode = 1;
      yield event;
    }
  })
  .compose(spec)
  .pipe(process.stdout);
