/** Follows what the guest has to tell its users. guest/agent/notices.c is the other end. */
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { describeRestart } from "#model/vm/crash-loop.ts";
import { signalNameOf } from "#model/vm/signals.ts";
import { adviceOnMemory } from "#model/vm/vm-exit.ts";
import type { GuestNotice } from "../../runtime.ts";
import type { AgentSession } from "./agent-port.ts";
import { parseWaitStatus } from "./guest-commands.ts";

/** Limits what a guest costs that never stops. Its kernel keeps the notices meanwhile. */
const NOTICE_INTERVAL_MS = 500;

const MEMORY_KILL = /^Out of memory: Killed process \d+ \(([ -~]{1,64}?)\) total-vm/;
/** `guest/boot/supervision` writes these. */
const RESTART = /^blixard: restart ([a-z0-9-]{1,63}) (\d{1,5})$/;
const EARLY_END = /^blixard: early-end ([a-z0-9-]{1,63})$/;
/** `guest/boot/roots` writes it. */
const ROOT_NOT_GROWN = /^blixard: root-not-grown ([ -~]{1,100})$/;

/** Resolves when the session has ended, or at once if the agent is too old to have notices. */
export async function followNotices(
  session: AgentSession,
  { clock, memoryBytes }: { readonly clock: Clock; readonly memoryBytes: number },
  onNotice: (notice: GuestNotice) => void,
): Promise<void> {
  const ask = async (): Promise<readonly string[]> => session.open({ kind: "notice", words: ["await-notice"] }).result;
  do {
    const words = await ask().catch(() => undefined);
    if (words === undefined) return;
    const notice = parseNotice(words[0] ?? "", memoryBytes);
    if (notice !== undefined) onNotice(notice);
  } while (await pause(clock, NOTICE_INTERVAL_MS, session.signal));
}

/** @param line of the guest's kernel log. Undefined: it has no known form */
export function parseNotice(line: string, memoryBytes: number): GuestNotice | undefined {
  const victim = MEMORY_KILL.exec(line)?.[1];
  if (victim !== undefined)
    return {
      message: `The guest ran out of memory, and its kernel killed "${victim}". ${adviceOnMemory(memoryBytes)}.`,
    };
  const why = ROOT_NOT_GROWN.exec(line)?.[1];
  if (why !== undefined) return { message: `The file system of the root disk cannot grow: ${why}.` };
  const early = EARLY_END.exec(line)?.[1];
  if (early !== undefined)
    return {
      message: `Program ${early} ended with exit code 0 soon after its start, so it starts again after a pause.`,
    };
  const [, program, status = ""] = RESTART.exec(line) ?? [];
  if (program === undefined) return undefined;
  const exit = parseWaitStatus([status]);
  // Images that were imported by 0.2.0 also report the end of a worker that has done its work.
  if (exit.kind === "exited" && exit.code === 0) return undefined;
  const how =
    exit.kind === "exited" ? `ended with exit code ${exit.code}` : `was killed by ${signalNameOf(exit.signal)}`;
  return { message: describeRestart(`${program} ${how}`), failure: `${program} ${how}` };
}
