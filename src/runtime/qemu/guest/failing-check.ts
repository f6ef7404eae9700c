/** Asks a guest that is not ready what it knows about the cause. The hook `describe-check` is the other end. */
import type { Clock } from "#base/clock.ts";
import { backoffMs, pause, succeeds } from "#base/waiting.ts";
import { lastLineOf } from "#model/liveness/check-output.ts";
import { listFirst } from "#model/names.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { AgentSession } from "../channel/agent-port.ts";
import { readStart, requireSuccess } from "../channel/guest-commands.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

interface FailingCheckOptions {
  readonly note: InstanceNote;
  readonly clock: Clock;
  readonly readiness: { readonly isReady: boolean };
  readonly onCheckFailure: (message: string) => void;
}

/** Most guests are ready before the first question. Each new answer is written to the store. */
const QUESTIONS = { initialMs: 3000, maximumMs: 30_000 };
const MAXIMUM_ANSWER_BYTES = 16 * 1024;
const MAXIMUM_NAMED_PORTS = 5;
/** The agent itself listens there. */
const OTLP_PORTS: ReadonlySet<number> = new Set([4317, 4318]);

/** It ends when the guest is ready, with the session, or at once for a guest of Blixard 0.1, which lacks the hook. */
export async function followFailingCheck(session: AgentSession, mask: SecretMask, options: FailingCheckOptions) {
  const { note, clock, readiness, onCheckFailure } = options;
  const { hasReadyCommand, hasHealthCheck } = note.machine.plan;
  if (note.readyPort === undefined && hasReadyCommand !== true && hasHealthCheck !== true) return;
  for (let attempt = 0; ; attempt++) {
    const delayMs = backoffMs(attempt, QUESTIONS);
    if (!(await pause(clock, delayMs, session.signal)) || readiness.isReady) return;
    const stream = session.open({ kind: "request", words: ["hook", "describe-check"] });
    const [answer, hasAnswered] = await Promise.all([
      readStart(stream.output, MAXIMUM_ANSWER_BYTES).catch(() => ""),
      succeeds(requireSuccess(stream, "the hook")),
    ]);
    if (!hasAnswered) return;
    const message = describeFailingCheck(mask.applyToText(answer), note);
    if (message !== undefined) onCheckFailure(message);
  }
}

/**
 * Returns undefined if no check has failed yet. Pure.
 * @param answer a line with the exit code and the last output of the check, then the kernel's lines of listening sockets
 */
export function describeFailingCheck(
  answer: string,
  { readyPort, machine }: Pick<InstanceNote, "readyPort"> & { readonly machine: { readonly plan: CheckPlan } },
): string | undefined {
  const [first = "", ...sockets] = answer.split("\n");
  const listeners = sockets.flatMap((line) => parseListener(line) ?? []).filter(({ port }) => !OTLP_PORTS.has(port));
  const places = [...new Set(listeners.map(({ port, isLocal }) => `${isLocal ? "localhost:" : "port "}${port}`))];
  const listening = `the guest listens at ${places.length === 0 ? "no TCP port" : listFirst(places, MAXIMUM_NAMED_PORTS)}`;
  if (readyPort !== undefined) {
    const own = listeners.filter(({ port }) => port === readyPort);
    const isHidden = own.length > 0 && own.every(({ isLocal }) => isLocal);
    const why = isHidden ? "its program listens only at localhost, and must listen at 0.0.0.0" : listening;
    return `the ready port ${readyPort} accepts no connections; ${why}`;
  }
  const [, code, output = ""] = /^(\d{1,3}) (.*)/s.exec(first) ?? [];
  if (code === undefined) return undefined;
  const check = machine.plan.hasHealthCheck === true ? "the image's health check" : "the ready command";
  const line = lastLineOf(output);
  return `${check} fails with exit code ${code}${line && ` (${line})`}; ${listening}`;
}

type CheckPlan = Pick<InstanceNote["machine"]["plan"], "hasHealthCheck">;

/** The kernel writes each 32 bits of an address with the lowest byte first. Source: proc_net_tcp in its documentation. */
function parseListener(line: string): { readonly port: number; readonly isLocal: boolean } | undefined {
  const [, address, port = ""] = /^\s*\d+: ([0-9A-F]{8}|[0-9A-F]{32}):([0-9A-F]{4}) /.exec(line) ?? [];
  if (address === undefined) return undefined;
  return { port: Number.parseInt(port, 16), isLocal: /^(?:(?:0{16}FFFF0000)?.{6}7F|0{24}01000000)$/.test(address) };
}
