/** Follows what the guest has to tell its users. guest/agent/events.c is the other end. */
import type { Clock } from "#base/clock.ts";
import { pause } from "#base/waiting.ts";
import { type GuestEvent, type GuestNotice, noticeOf, parseEvent } from "../../guest/guest-events.ts";
import type { AgentSession } from "./agent-port.ts";

/** Limits what a guest costs that never stops. It keeps its events meanwhile. */
const NOTICE_INTERVAL_MS = 500;

/** An agent knows one of the two requests. */
const SOURCES = [
  ["await-event", parseEvent],
  ["await-notice", parseEarlierNotice],
] as const;

/** Resolves when the session has ended, or at once if the agent is too old to have notices. */
export async function followNotices(
  session: AgentSession,
  { clock, memoryBytes }: { readonly clock: Clock; readonly memoryBytes: number },
  onNotice: (notice: GuestNotice) => void,
): Promise<void> {
  const ask = async (name: string): Promise<readonly string[]> =>
    session.open({ kind: "notice", words: [name] }).result;
  for (const [request, parse] of SOURCES) {
    for (let words; (words = await ask(request).catch(() => undefined));) {
      const event = parse(words);
      if (event !== undefined) onNotice(noticeOf(event, memoryBytes));
      if (!(await pause(clock, NOTICE_INTERVAL_MS, session.signal))) return;
    }
  }
}

/** The agent of 0.2.0 sends a line of its kernel's log. It lives on in templates and in saved guests. */
export function parseEarlierNotice([line = ""]: readonly string[]): GuestEvent | undefined {
  const victim = /^Out of memory: Killed process \d+ \((.*?)\) total-vm/.exec(line)?.[1];
  if (victim !== undefined) return parseEvent(["memory-kill", victim]);
  const [, type, rest = ""] = /^blixard: (\S+) (.*)$/.exec(line) ?? [];
  if (type === "root-not-grown") return parseEvent([type, rest]);
  if (type === "early-end") return parseEvent(["restarting", rest, "0"]);
  // It also reports the end of a worker that has done its work.
  return type === "restart" && !rest.endsWith(" 0") ? parseEvent(["restarting", ...rest.split(" ")]) : undefined;
}
