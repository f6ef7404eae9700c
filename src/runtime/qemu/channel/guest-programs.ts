/** Gives a running guest a new plan, and asks it about its programs. guest/agent/boot.c carries the plan out. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import { describeProcessExit, exitOfStatus } from "../../guest/guest-events.ts";
import { encodePlan, type GuestPlan } from "../../guest/plan-format.ts";
import { hasSecretVariables, planFirstSecrets, type SecretPlaces, withSecrets } from "../../guest/plan-secrets.ts";
import { encodeSteps, type Step } from "../../guest/root-steps.ts";
import type { GuestProcessExit } from "../../guest-channel.ts";
import { unavailable } from "./channel-errors.ts";
import { type OpenStream, readStart, requireSuccess, runCommand } from "./guest-commands.ts";

/**
 * ```text
 * preparing ─► starting ─► ready
 *     │           │  ▲       │
 *     │           ▼  │       │
 *     │          waiting ◄───┤        the pause before a restart
 *     ▼                      ▼
 *  stopped          completed, failed  it has ended, and does not start again
 * ```
 */
const programPhases = ["preparing", "starting", "ready", "waiting", "completed", "failed", "stopped"] as const;

export interface ProgramState {
  readonly name: string;
  /** It is empty before the program's turn has come, and while the program stops. Then the phase means nothing. */
  readonly id: string;
  readonly phase: (typeof programPhases)[number];
  /** It has failed this often in a row. */
  readonly failures: number;
  /** Its last process has ended in this way. Undefined: none has ended yet. */
  readonly exit: GuestProcessExit | undefined;
  readonly lackedMemory: boolean;
  /** These two are the guest's uptime at the start of the latest process, and at the latest end of one. 0: never. */
  readonly startedMs: number;
  readonly endedMs: number;
}

/** All calls throw the errors of `GuestChannel`, and GUEST_AGENT_MISSING if the guest follows no plan. */
export interface GuestPrograms {
  /** Makes the roots of the plan ready, and touches no program. Repeating it has no further effect. */
  prepare(plan: GuestPlan, signal: AbortSignal): Promise<void>;
  /**
   * Call it after `prepare`. Resolves when the changed programs have started, and the removed ones have ended. The guest
   * goes on with that if the call is interrupted, and repeating the call has no further effect.
   * @throws BlixardError GUEST_REQUEST_FAILED if a program waits for another one that has failed
   */
  apply(plan: GuestPlan, secrets: SecretValues | undefined, signal: AbortSignal): Promise<void>;
  list(signal: AbortSignal): Promise<readonly ProgramState[]>;
  /** This is for a guest that boots, or continues from a template. Repeating it has no further effect. */
  sendSecrets(places: SecretPlaces, secrets: SecretValues, signal: AbortSignal): Promise<void>;
  /** The programs of a template run already, and can get variables only with a new start. Resolves when they are ready. */
  restartForSecrets(secrets: SecretValues, signal: AbortSignal): Promise<void>;
}

/** The process of a command begins as a copy of the agent. */
const PERFORM_STEPS = { argv: ["/proc/self/exe", "steps"], isOutsideContainer: true };
const WORDS_OF_PROGRAM = 8;
/** Each question takes a little of the processor from the program that starts. */
const LOOK_INTERVAL_MS = 50;
const MAXIMUM_MESSAGE_BYTES = 1024;

export function createGuestPrograms(open: OpenStream, clock: Clock): GuestPrograms {
  async function ask(words: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    return (await open({ kind: "request", words }, signal)).result;
  }

  const list: GuestPrograms["list"] = async (signal) => parsePrograms(await ask(["programs"], signal));

  async function until(isDone: (states: readonly ProgramState[]) => boolean, signal: AbortSignal): Promise<void> {
    while (!isDone(await list(signal))) if (!(await pause(clock, LOOK_INTERVAL_MS, signal))) signal.throwIfAborted();
  }

  async function perform(steps: readonly Step[], signal: AbortSignal): Promise<void> {
    using command = await runCommand(open, PERFORM_STEPS, signal);
    command.stdin.end(encodeSteps(steps));
    command.stdout.resume();
    const [message, exit] = await Promise.all([readStart(command.stderr, MAXIMUM_MESSAGE_BYTES), command.exit]);
    if (exit.kind === "exited" && exit.code === 0) return;
    const why = message.trim().replace(/\p{C}+/gu, "; ") || `the guest's work ${describeProcessExit(exit)}`;
    throw new BlixardError("GUEST_REQUEST_FAILED", why);
  }

  return {
    list,
    prepare: (plan, signal) => perform(plan.prepare, signal),
    async apply(plan, secrets, signal) {
      const bytes = encodePlan(withSecrets(plan, secrets ?? {}));
      const stream = await open({ kind: "request", words: ["plan", plan.telemetryPorts.join()] }, signal);
      stream.input.end(bytes);
      await requireSuccess(stream, "the request for a new plan");
      await until((states) => isInForce(plan, states), signal);
      await perform(plan.cleanUp, signal);
    },
    sendSecrets: (places, secrets, signal) => perform(planFirstSecrets(places, secrets), signal),
    async restartForSecrets(secrets, signal) {
      const lacking = (await list(signal)).filter(({ name }) => hasSecretVariables(name, secrets));
      if (lacking.length === 0) return;
      for (const { name } of lacking) await ask(["restart", name], signal);
      await until((states) => states.every(({ phase }) => phase === "ready"), signal);
    },
  };
}

/** @throws BlixardError GUEST_REQUEST_FAILED */
function isInForce({ programs }: GuestPlan, states: readonly ProgramState[]): boolean {
  const stateOf = (name: string): ProgramState | undefined =>
    states.find((state) => state.name === name && programs.some(({ id }) => id === state.id));
  const pending = programs.filter(({ name }) => (stateOf(name)?.phase ?? "preparing") === "preparing");
  for (const { name, after } of pending) {
    const failed = after.map(({ program }) => stateOf(program)).find((state) => state?.phase === "failed");
    if (failed?.exit === undefined) continue;
    const message = `program ${name} waits for ${failed.name}, which ${describeProcessExit(failed.exit)}`;
    throw new BlixardError("GUEST_REQUEST_FAILED", message, { hint: "The VM's log has the output of both." });
  }
  return pending.length === 0 && states.length === programs.length;
}

/** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE */
function parsePrograms(words: readonly string[]): readonly ProgramState[] {
  return Array.from({ length: Math.floor(words.length / WORDS_OF_PROGRAM) }, (_, index) => {
    const [name = "", id = "", word, ...numbers] = words.slice(
      index * WORDS_OF_PROGRAM,
      (index + 1) * WORDS_OF_PROGRAM,
    );
    const phase = programPhases.find((each) => each === word);
    if (phase === undefined || !/^[a-z0-9-]{1,32}$/.test(name) || !numbers.every((text) => /^\d{1,15}$/.test(text)))
      throw unavailable("the guest's agent has sent an invalid list of programs");
    const [failures = 0, , lackedMemory, startedMs = 0, endedMs = 0] = numbers.map(Number);
    const exit = endedMs === 0 && failures === 0 ? undefined : exitOfStatus(numbers[1]);
    return { name, id, phase, failures, exit, lackedMemory: lackedMemory === 1, startedMs, endedMs };
  });
}
