/** One thread of `explore.ts`. It runs the seeds that it gets, one after the other. */
import { on } from "node:events";
import { parentPort, workerData } from "node:worker_threads";
import { plantBug } from "./planted-bugs.ts";
import type { RunResult } from "./simulate.ts";

if (parentPort === null) throw new Error("this file is the entry point of a thread");
if (typeof workerData === "string") plantBug(workerData);
// Stack traces are slow. The replay of a seed has them, and the real signals.
Error.stackTraceLimit = 0;
await import("./world/light-signals.ts");
// The bug must be planted before the product's code is loaded.
const { simulate } = await import("./simulate.ts");
const { runEdits } = await import("./edits/run-edits.ts");
for await (const [message] of on(parentPort, "message")) {
  const { seed, mix } = message as Pick<RunResult, "seed" | "mix">;
  parentPort.postMessage(await (mix === "edits" ? runEdits(seed) : simulate(seed, mix)), []);
}
