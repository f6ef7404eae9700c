/** A program: runs one job of the archive, and is killed or loses its target at a chosen request. Input: on stdin. */
import { text } from "node:stream/consumers";
import { parseRequest, type WorkerRequest } from "#backup/worker-protocol.ts";
import { BlixardError } from "#base/errors.ts";
import { call, type Intercept, interceptedArchive } from "./archive-scene.ts";

export interface Fault {
  /** `error`: this request fails. `outage`: all later ones too. */
  readonly kind: "kill" | "error" | "outage";
  /** Counted from 1. Lists of chunks do not count, because there are so many. */
  readonly request: number;
  /** The request takes effect first. */
  readonly isAfter: boolean;
}

/** On stdout when the fault happens. */
export const FAULT_MARK = "fault";

function injecting({ kind, request, isAfter }: Fault): Intercept {
  let count = 0;
  return async ({ method, key }, proceed) => {
    if (method === "list" && key.startsWith("chunks/")) return proceed();
    const number = ++count;
    if (number < request || (number > request && kind !== "outage")) return proceed();
    if (isAfter && number === request) await proceed();
    if (number === request) process.stdout.write(FAULT_MARK);
    if (kind === "kill") process.kill(process.pid, "SIGKILL");
    throw new BlixardError("BACKUP_TARGET_UNAVAILABLE", "the target went away");
  };
}

if (import.meta.main) {
  const { target, task, fault } = parseRequest(await text(process.stdin)) as unknown as WorkerRequest & {
    fault: Fault;
  };
  // Without repeated requests, each fault ends the job.
  const archive = interceptedArchive(injecting(fault), { isRemote: false });
  process.stdout.write("begun\n");
  if (task.method === "write") await archive.write(target, task.request, call);
  else if (task.method === "restore") await archive.restore(target, task.request, call);
  else if (task.method === "delete")
    await archive.delete(target, task.ids, call).then(() => archive.prune(target, call));
}
