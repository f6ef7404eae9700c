/**
 * The process of one or more test files: `run-files.ts RESULTS FILE…`. It prints the usual report, and appends the lines
 * of `test-lines.ts` to the file RESULTS.
 */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "node:test";
import { spec, type TestEvent } from "node:test/reporters";
import { inspect } from "node:util";
import { lineOf, type TestLine } from "./test-lines.ts";

const resultsPath = process.argv[2] ?? "";

// If the test that caused such an error has ended, the report has only its message.
for (const event of ["uncaughtExceptionMonitor", "unhandledRejection"]) {
  process.on(event, (error: unknown) =>
    writeLine({ kind: "failed", name: "an uncaught error", error: inspect(error) }),
  );
}

function writeLine(line: TestLine): void {
  appendFileSync(resultsPath, `${JSON.stringify({ ...line, timeMs: performance.now() })}\n`);
}

run({ files: [join(import.meta.dirname, "load-files.ts")], isolation: "none" })
  .compose(async function* (events: AsyncIterable<TestEvent>) {
    for await (const event of events) {
      const line = lineOf(event);
      if (line !== undefined) writeLine(line);
      if (event.type === "test:fail") process.exitCode = 1;
      yield event;
    }
  })
  .compose(spec)
  .pipe(process.stdout);
