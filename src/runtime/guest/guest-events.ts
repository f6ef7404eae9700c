/** Reads the events of a guest, and says what they mean for the VM's users. guest/agent/protocol.md lists them. Pure. */
import { describeRestart } from "#model/vm/crash-loop.ts";
import { signalNameOf } from "#model/vm/signals.ts";
import { adviceOnMemory } from "#model/vm/vm-exit.ts";
import type { GuestProcessExit } from "../guest-channel.ts";

export type GuestEvent =
  | { readonly type: "memory-kill"; readonly process: string }
  | { readonly type: "root-not-grown"; readonly reason: string }
  /** The guest starts a program again after `restarting`. After `ended`, its restart policy forbids that. */
  | { readonly type: "restarting" | "ended"; readonly program: string; readonly exit: GuestProcessExit };

/** The guest has killed a process for lack of memory, starts one of several programs again, or cannot grow its root. */
export interface GuestNotice {
  readonly message: string;
  /** A program has failed, and the guest runs on. This is a clause such as "worker ended with exit code 1". */
  readonly failure?: string;
}

const PROGRAM_NAME = /^[a-z0-9-]{1,63}$/;
const PRINTABLE = /^[ -~]{1,100}$/;

/** Undefined: the event is invalid, or a later release has added its type. */
export function parseEvent([type, subject = "", status]: readonly string[]): GuestEvent | undefined {
  if (!PRINTABLE.test(subject)) return undefined;
  if (type === "memory-kill") return { type, process: subject };
  if (type === "root-not-grown") return { type, reason: subject };
  if (type !== "restarting" && type !== "ended") return undefined;
  const exit = exitOfStatus(status);
  return exit && PROGRAM_NAME.test(subject) ? { type, program: subject, exit } : undefined;
}

/** The status has the format of wait(2). Undefined: it is not a number. */
export function exitOfStatus(text = ""): GuestProcessExit | undefined {
  if (!/^\d{1,5}$/.test(text)) return undefined;
  const signal = Number(text) & 0x7f;
  return signal === 0 ? { kind: "exited", code: (Number(text) >> 8) & 0xff } : { kind: "killed", signal };
}

/** Returns a clause such as "ended with exit code 1". */
export function describeProcessExit(exit: GuestProcessExit): string {
  return exit.kind === "exited" ? `ended with exit code ${exit.code}` : `was killed by ${signalNameOf(exit.signal)}`;
}

export function noticeOf(event: GuestEvent, memoryBytes: number): GuestNotice {
  if (event.type === "memory-kill") {
    const advice = adviceOnMemory(memoryBytes);
    return { message: `The guest ran out of memory, and its kernel killed "${event.process}". ${advice}.` };
  }
  if (event.type === "root-not-grown")
    return { message: `The file system of the root disk cannot grow: ${event.reason}.` };
  const failure = `${event.program} ${describeProcessExit(event.exit)}`;
  if (event.type === "ended") return { message: `Program ${failure}, and does not start again.`, failure };
  if (event.exit.kind === "exited" && event.exit.code === 0)
    return { message: `Program ${failure} soon after its start, so it starts again after a pause.` };
  return { message: describeRestart(failure), failure };
}
