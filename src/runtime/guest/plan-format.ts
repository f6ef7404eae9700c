/**
 * The plan of a guest with a container image, and its bytes. guest/agent/plan.c reads them. Pure.
 *
 * A plan is data: the guest never gives a word of it to a shell. It is a list of records. Each record is the number of its
 * words, its key, and its other words, and every word ends with a zero byte. The records of the whole guest come first.
 * Then each record `program` begins those of one program. A guest skips records that it does not know, so only a change
 * that an older guest must not ignore needs a new version.
 */
import { BlixardError } from "#base/errors.ts";
import type { ProgramRules } from "#model/vm/program-rules.ts";
import type { ReadySchedule } from "#model/vm/ready-schedule.ts";
import type { Step } from "./root-steps.ts";

const PLAN_VERSION = 1;
/** guest/agent/plan.c has room for this much. */
const MAXIMUM_PLAN = { bytes: 4 * 2 ** 20, words: 128 * 1024 };

export interface GuestPlan {
  /** The guest performs these once, before all others. */
  readonly boot: readonly Step[];
  /** These come before the programs change. They touch no running program, and repeating them has no further effect. */
  readonly prepare: readonly Step[];
  /** These come after a running guest has changed its programs. */
  readonly cleanUp: readonly Step[];
  /** At the boot, they get their roots in this order. */
  readonly programs: readonly ProgramPlan[];
  /** The guest is ready when all of these hold. */
  readonly readyAfter: readonly Condition[];
  /** A program gets this time to end, unless the node names another. */
  readonly graceMs: number;
  /** The agent listens at these ports of the loopback. */
  readonly telemetryPorts: readonly number[];
  /** At the boot, no program starts before the node has sent the secrets. */
  readonly awaitsSecrets: boolean;
  /** Only the first start of the boot's programs gets this `NAME=VALUE`. */
  readonly bootVariable: string | undefined;
}

/** A program that has completed also counts as ready. */
export interface Condition {
  readonly program: string;
  readonly state: "ready" | "completed";
}

export interface ProgramPlan {
  readonly name: string;
  /** A running guest replaces the program if this differs, and otherwise leaves it alone. */
  readonly id: string;
  /** The program starts when all of these hold. Until then, the one that it replaces runs on. */
  readonly after: readonly Condition[];
  /** These give it its root, user and variables. They run while it has no process, so they must be quick. */
  readonly activate: readonly Step[];
  /** It has a root, but does not start. */
  readonly isStopped: boolean;
  /** Its failure is for the one who has started it, and not for the users of the VM. */
  readonly runsOnce: boolean;
  /** It is empty if neither the image nor the VM has one. */
  readonly command: readonly string[];
  readonly stopSignal: number;
  readonly rules: ProgramRules;
  readonly ready: ReadyPlan;
  readonly live: LivePlan | undefined;
  readonly secrets: SecretPlace;
}

export interface ReadyPlan {
  /** Undefined: the schedule alone decides. The log names the check with its subject. */
  readonly check: (Check & { readonly subject: string }) | undefined;
  /** The schedule waits for a listener at one of these, or at any port if there are none. */
  readonly ports: readonly number[];
  readonly schedule: ReadySchedule;
  readonly scheduleWithNewData: ReadySchedule;
  /** The program counts as ready if its check still fails this long after its start. 0: the check must pass. */
  readonly patienceMs: number;
}

export interface Check {
  readonly command: readonly string[];
  readonly timeoutMs: number;
}

/** The program is killed when the check has failed for its timeout, or for `firstPatienceMs` if it has never passed. */
export interface LivePlan extends Check {
  readonly pauseMs: number;
  readonly firstPatienceMs: number;
}

/** Says where the secrets of a program belong. Their values never are in the plan of a boot, which lies in a file. */
export interface SecretPlace {
  readonly root: string;
  readonly user: string;
  /** As the VM's setting has them. */
  readonly modes: readonly string[];
}

type PlanRecord = readonly [key: string, ...words: (string | number)[]];

/** @throws BlixardError REQUEST_TOO_LARGE */
export function encodePlan(plan: GuestPlan): Buffer {
  const ids = new Map(plan.programs.map(({ name, id }) => [name, id]));
  const wordsOf = (conditions: readonly Condition[]): string[] =>
    conditions.flatMap(({ program, state }) => [program, ids.get(program) ?? "", state]);
  const records: readonly PlanRecord[] = [
    ["plan", PLAN_VERSION],
    ["boot", ...wordsOfSteps([...plan.boot, ...plan.prepare])],
    ["ready-after", ...wordsOf(plan.readyAfter)],
    ["grace", Math.round(plan.graceMs)],
    ["telemetry", plan.telemetryPorts.join()],
    ...flag("awaits-secrets", plan.awaitsSecrets),
    ...flag("names-programs", plan.programs.length > 1),
    ...(plan.bootVariable === undefined ? [] : [["boot-variable", plan.bootVariable] as const]),
    ...plan.programs.flatMap((program): readonly PlanRecord[] => [
      ["program", program.name, program.id],
      ["after", ...wordsOf(program.after)],
      ...recordsOfProgram(program),
    ]),
    ["end"],
  ];
  const words = records.flatMap((record) => [record.length, ...record]);
  // An image's configuration may have a zero byte, at which a process would cut the word too.
  const bytes = Buffer.from(words.map((word) => `${String(word).split("\0", 1)[0]}\0`).join(""));
  if (bytes.length <= MAXIMUM_PLAN.bytes && words.length <= MAXIMUM_PLAN.words) return bytes;
  throw new BlixardError("REQUEST_TOO_LARGE", "the settings of the VM and its images are too large for its guest", {
    hint: "Use fewer or shorter variables, and mount large values as files.",
  });
}

function recordsOfProgram(program: ProgramPlan): readonly PlanRecord[] {
  const { rules, ready, live } = program;
  return [
    ["activate", ...wordsOfSteps(program.activate)],
    ...flag("stopped", program.isStopped),
    ...flag("runs-once", program.runsOnce),
    ["command", ...program.command],
    ["stop-signal", program.stopSignal],
    ...flag("restart-after-success", rules.restartsAfterSuccess),
    ...flag("restart-after-failure", rules.restartsAfterFailure),
    ["steady", rules.steadyMs],
    ["delays", ...rules.delaysMs],
    ...flag("essential", rules.essential === "always"),
    ...flag("essential-at-boot", rules.essential === "at-boot"),
    ["maximum-failures", rules.maximumFailures],
    ["trial", rules.trial.longestMs, rules.trial.readyMs],
    ...(ready.check ? [["ready-check", ready.check.subject, ...wordsOfCheck(ready.check)] as const] : []),
    ["ports", ...ready.ports],
    ["schedule", ...wordsOfSchedule(ready.schedule, ready.patienceMs)],
    ["schedule-with-new-data", ...wordsOfSchedule(ready.scheduleWithNewData, ready.patienceMs)],
    ...(live ? [["live-check", live.firstPatienceMs, live.pauseMs, ...wordsOfCheck(live)] as const] : []),
  ];
}

function flag(key: string, isSet: boolean): readonly PlanRecord[] {
  return isSet ? [[key]] : [];
}

function wordsOfSteps(steps: readonly Step[]): readonly (string | number)[] {
  return steps.flatMap((step) => [step.length, ...step]);
}

function wordsOfCheck({ timeoutMs, command }: Check): readonly (string | number)[] {
  return [timeoutMs, ...command];
}

function wordsOfSchedule({ delayMs, listenerWaitMs, phases }: ReadySchedule, patienceMs: number): readonly number[] {
  return [delayMs, listenerWaitMs, patienceMs, ...phases.flatMap(({ untilMs, pauseMs }) => [untilMs, pauseMs])];
}
