/**
 * `npm run bench [name …]` reports each budget as met or missed. Nothing else should run on the machine. Exits with 1 if
 * a benchmark breaks, a count misses its budget, or memory is above its ceiling.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { BENCHMARKS } from "./benchmarks.ts";
import { type BenchmarkRow, report } from "./report.ts";

const known = Object.keys(BENCHMARKS);
const names = process.argv.length > 2 ? process.argv.slice(2) : known;
const unknown = names.find((name) => !known.includes(name));
if (unknown === undefined) {
  process.exitCode = (await report(names, measureInChild, console.log)) ? 0 : 1;
} else {
  console.error(`There is no benchmark ${unknown}. Choose from: ${known.join(", ")}.`);
  process.exitCode = 2;
}

/** In a process of its own, a benchmark cannot end the run, or leave its garbage and compiled code to the next one. */
async function measureInChild(name: string): Promise<readonly BenchmarkRow[]> {
  const child = fork(join(import.meta.dirname, "measure.ts"), [name], { serialization: "advanced" });
  const messages: BenchmarkRow[][] = [];
  child.on("message", (rows: BenchmarkRow[]) => messages.push(rows));
  await once(child, "close");
  if (child.exitCode === 0 && messages.length > 0) return messages.flat();
  throw new Error(`its process ended with ${child.signalCode ?? `exit code ${child.exitCode}`}; see its output above`);
}
