/** One thread of `explore.ts`. It runs the seeds that it gets, one after the other. */
import { on } from "node:events";
import { parentPort, workerData } from "node:worker_threads";
import { plantBug } from "./planted-bugs.ts";

if (parentPort === null) throw new Error("this file is the entry point of a thread");
if (typeof workerData === "string") plantBug(workerData);
// The bug must be planted before the product's code is loaded.
const { simulate } = await import("./simulate.ts");
for await (const [seed] of on(parentPort, "message")) parentPort.postMessage(await simulate(seed as number), []);
