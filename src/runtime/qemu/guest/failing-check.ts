/** Asks a guest that is not ready what it knows about the cause. The hook `describe-check` is the other end. */
import type { Clock } from "#base/clock.ts";
import { backoffMs, pause, succeeds } from "#base/waiting.ts";
import { lastLineOf } from "#model/liveness/check-output.ts";
import { type Listener, listenersText, listensOnlyLocally } from "#model/network/listeners.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { AgentSession } from "../channel/agent-port.ts";
import { type OpenStream, readStart, requireSuccess } from "../channel/guest-commands.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

interface FailingCheckOptions {
  readonly note: InstanceNote;
  readonly clock: Clock;
  readonly readiness: { readonly isReady: boolean };
  readonly onCheckFailure: (message: string) => void;
}

/** Most guests are ready before the first question. Each new answer is written to the store. */
const QUESTIONS = { initialMs: 3000, maximumMs: 30_000 };
const QUESTION = { kind: "request", words: ["hook", "describe-check"] } as const;
const MAXIMUM_ANSWER_BYTES = 16 * 1024;
/** The guest answers name queries at 127.0.0.11:53, which the kernel writes like this. */
const OWN_NAME_SERVER = ": 0B00007F:0035 ";
/** The agent itself listens there, at localhost. */
const OTLP_PORTS: ReadonlySet<number> = new Set([4317, 4318]);

/** It ends when the guest is ready, with the session, or at once for a guest of Blixard 0.1, which lacks the hook. */
export async function followFailingCheck(session: AgentSession, mask: SecretMask, options: FailingCheckOptions) {
  const { note, clock, readiness, onCheckFailure } = options;
  const { hasReadyCommand, hasHealthCheck } = note.machine.plan;
  if (note.readyPort === undefined && hasReadyCommand !== true && hasHealthCheck !== true) return;
  for (let attempt = 0; ; attempt++) {
    const delayMs = backoffMs(attempt, QUESTIONS);
    if (!(await pause(clock, delayMs, session.signal)) || readiness.isReady) return;
    const answer = await readAnswer(session.open(QUESTION));
    if (answer === undefined) return;
    const message = describeFailingCheck(mask.applyToText(answer), note);
    if (message !== undefined) onCheckFailure(message);
  }
}

/** Undefined: the guest lacks the hook. @throws errors of `open` */
export async function listListeners(open: OpenStream, signal: AbortSignal): Promise<readonly Listener[] | undefined> {
  const answer = await readAnswer(await open(QUESTION, signal));
  return answer === undefined ? undefined : listenersIn(answer);
}

async function readAnswer(stream: ReturnType<AgentSession["open"]>): Promise<string | undefined> {
  const [answer, hasAnswered] = await Promise.all([
    readStart(stream.output, MAXIMUM_ANSWER_BYTES).catch(() => ""),
    succeeds(requireSuccess(stream, "the hook")),
  ]);
  return hasAnswered ? answer : undefined;
}

/**
 * Returns undefined if no check has failed yet. Pure.
 * @param answer a line with the exit code and the last output of the check, then the kernel's lines of listening sockets
 */
export function describeFailingCheck(
  answer: string,
  { readyPort, machine }: Pick<InstanceNote, "readyPort"> & { readonly machine: { readonly plan: CheckPlan } },
): string | undefined {
  const [first = ""] = answer.split("\n", 1);
  const listeners = listenersIn(answer);
  const listening = `the guest listens at ${listenersText(listeners)}`;
  if (readyPort !== undefined) {
    const isHidden = listensOnlyLocally(listeners, readyPort);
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

function listenersIn(answer: string): readonly Listener[] {
  const listeners = answer
    .split("\n")
    .slice(1)
    .filter((line) => !line.includes(OWN_NAME_SERVER))
    .flatMap((line) => parseListener(line) ?? []);
  return listeners.filter(({ port, isLocal }) => !isLocal || !OTLP_PORTS.has(port));
}

/** The kernel writes each 32 bits of an address with the lowest byte first. Source: proc_net_tcp in its documentation. */
function parseListener(line: string): Listener | undefined {
  const [, address, port = ""] = /^\s*\d+: ([0-9A-F]{8}|[0-9A-F]{32}):([0-9A-F]{4}) /.exec(line) ?? [];
  if (address === undefined) return undefined;
  return { port: Number.parseInt(port, 16), isLocal: /^(?:(?:0{16}FFFF0000)?.{6}7F|0{24}01000000)$/.test(address) };
}
