/** The process of one benchmark. It sends the rows to `run.ts`. */
import assert from "node:assert/strict";
import { BENCHMARKS } from "./benchmarks.ts";

const benchmark = BENCHMARKS[process.argv[2] ?? ""];
assert.ok(benchmark !== undefined && process.send !== undefined, "Run a benchmark with `npm run bench -- NAME`.");
process.send(await benchmark());
