/**
 * Makes the plan of a guest from the configurations of its container images and the settings of its VM. Pure.
 *
 * The launch gives the plan to a guest that boots, and `GuestPrograms` gives a later one to a guest that runs. The guest
 * compares the ID of each program with that of its running one. So an ID must cover all that needs a new process, and
 * nothing else: it is made from the settings and not from the plan, which may differ between two releases of the node.
 */
import { hash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import type { ImageConfig } from "#model/image/image-config.ts";
import { MAIN_PROGRAM, splitTarget } from "#model/program-names.ts";
import { hasSecrets } from "#model/secret/vm-secrets.ts";
import { gracePeriodOf, USUAL_GRACE_PERIOD_MS } from "#model/vm/guest-timeouts.ts";
import { type ProgramRole, programRulesOf } from "#model/vm/program-rules.ts";
import { isTimeOfCheck } from "#model/vm/ready-patience.ts";
import { signalNumberOf } from "#model/vm/signals.ts";
import type { Accelerator, VmSpec } from "#model/vm/vm.ts";
import { programFieldNames } from "#model/vm/vm-programs.ts";
import { planLiveness, planReadiness } from "./plan-checks.ts";
import type { Condition, GuestPlan, ProgramPlan } from "./plan-format.ts";
import type { RootsPlan } from "./plan-roots.ts";
import { PROGRAM_FOLDERS, programFolderOf } from "./plan-secrets.ts";
import { planTelemetryPorts, planTelemetryVariables } from "./plan-telemetry.ts";
import {
  commandOf,
  optionsOf,
  ownVariablesOf,
  type Program,
  programsOf,
  variableNamesOf,
  variablesOf,
} from "./program-process.ts";

export interface GuestInput {
  readonly spec: VmSpec;
  readonly accelerator: Accelerator;
  /** It has the name of each program. */
  readonly images: ReadonlyMap<string, { readonly digest: string; readonly config: ImageConfig }>;
  readonly roots: RootsPlan;
  /** Another number starts that program again, although its settings are the same. */
  readonly revisions?: Readonly<Record<string, number>> | undefined;
  /** These programs keep their roots, but do not run, and nothing waits for them. */
  readonly stopped?: readonly string[] | undefined;
  /** These further programs run once, for a job or a user. The guest does not depend on them. */
  readonly runs?: readonly string[] | undefined;
  /** A run has the modes of its own VM's secrets. */
  readonly secretModesOfRuns?: ReadonlyMap<string, readonly string[]> | undefined;
  /** The programs get no patience for their ready checks. */
  readonly mustPassCheck?: boolean | undefined;
  /** The VM is the run of a job. */
  readonly isJob?: boolean | undefined;
  readonly hasFrequentMetrics?: boolean | undefined;
  readonly traceparent?: string | undefined;
}

const ID_DIGITS = 32;

export function planGuest(input: GuestInput): GuestPlan {
  const { spec, roots, accelerator, traceparent } = input;
  const order = [...roots.programs.keys()];
  const programs = programsOf(spec)
    .toSorted((left, right) => order.indexOf(left.name) - order.indexOf(right.name))
    .map((program) => ({ program, image: partOf(input.images, program).config }));
  const telemetryPorts = planTelemetryPorts(spec, programs);
  const awaited = programs.filter(({ program: { name } }) => !isStopped(input, name) && !isRun(input, name));
  return {
    boot: roots.boot,
    prepare: [...programs.map(({ program }) => ["make-folder", programFolderOf(program.name)]), ...roots.prepare],
    // The folder of a removed program has its secrets.
    cleanUp: [...roots.cleanUp, ["prune", PROGRAM_FOLDERS, "", ...order]],
    programs: programs.map(({ program }) => planProgram(input, program, telemetryPorts)),
    readyAfter: awaited.map(({ program }) => ({ program: program.name, state: "ready" })),
    graceMs: spec.stopTimeoutMs === 0 ? USUAL_GRACE_PERIOD_MS : gracePeriodOf(spec.stopTimeoutMs, accelerator),
    telemetryPorts,
    awaitsSecrets: hasSecrets(spec),
    bootVariable: traceparent === undefined ? undefined : `TRACEPARENT=${traceparent}`,
  };
}

function planProgram(input: GuestInput, program: Program, telemetryPorts: readonly number[]): ProgramPlan {
  const { spec, isJob = false, mustPassCheck = false, hasFrequentMetrics = false } = input;
  const { name } = program;
  const { config: image } = partOf(input.images, program);
  const { root, steps } = partOf(input.roots.programs, program);
  const runsOnce = isRun(input, name);
  const user = program.user || image.user;
  const variables = [
    ...planTelemetryVariables(telemetryPorts, variableNamesOf(spec, name, image), hasFrequentMetrics),
    ...variablesOf(spec, name, image),
  ];
  const folder = programFolderOf(name);
  // The guest reads these files for each process of the program, also for a command of `vm exec`.
  const files = [
    ["link", `${folder}/root`, root],
    ["write-words", `${folder}/defaults`, user, program.workingDir || image.workingDirectory, ...variables],
    ["write-words", `${folder}/options`, ...optionsOf(program)],
    // `compose run` reads these two.
    ["write-words", `${root}/run/blixard/entrypoint`, ...image.entrypoint],
    ["write-words", `${root}/run/blixard/command`, ...image.command],
  ];
  const checked = runsOnce ? { ...program, readyCommand: "", liveCommand: "" } : program;
  const usesImageCheck = !isJob && !runsOnce && spec.guestAgent !== false;
  const ready = planReadiness({ spec, program: checked, image, usesImageCheck, mustPass: mustPassCheck });
  return {
    name,
    id: idOf(input, program),
    after: program.startAfter.map(parseCondition).filter((other) => !isStopped(input, other.program)),
    activate: [...steps, ...files],
    isStopped: isStopped(input, name),
    runsOnce,
    command: withInit(program, image),
    stopSignal: signalNumberOf(program.stopSignal) ?? image.stopSignal,
    rules: programRulesOf(roleOf(input, name), program.restartPolicy),
    ready: runsOnce ? { ...ready, schedule: AT_ONCE, scheduleWithNewData: AT_ONCE } : ready,
    live: planLiveness(checked),
    secrets: { root, user, modes: secretModesOf(input, name) },
  };
}

const AT_ONCE = { delayMs: 0, listenerWaitMs: 0, phases: [] };

/** The init is a program of its own, because scripts read the variables in /proc/1/environ. */
function withInit(program: Program, image: ImageConfig): readonly string[] {
  const command = commandOf(image, program);
  return program.init === true && command.length > 0 ? ["/run/blixard/agent", "init", ...command] : command;
}

function roleOf(input: GuestInput, name: string): ProgramRole {
  if (name !== MAIN_PROGRAM) return isRun(input, name) ? "run" : "further";
  return input.spec.programs.every((other) => isRun(input, other.name)) ? "only" : "main";
}

function parseCondition(text: string): Condition {
  const [program = "", state] = text.split(":");
  return { program, state: state === undefined ? "ready" : "completed" };
}

/** The guest reads these again from its latest plan, or they only matter before a start. */
const FIELDS_OUTSIDE_ID: ReadonlySet<string> = new Set(["image", "volumes", "restartPolicy", "startAfter"]);

function idOf(input: GuestInput, program: Program): string {
  const { spec } = input;
  const { name } = program;
  const secrets = Object.entries(spec.secrets).filter(
    ([target]) => (splitTarget(target).program ?? MAIN_PROGRAM) === name,
  );
  const fields: Readonly<Record<string, unknown>> = {
    ...Object.fromEntries(programFieldNames.flatMap((key) => (isInId(key) ? [[key, program[key]]] : []))),
    name,
    image: partOf(input.images, program).digest,
    root: partOf(input.roots.programs, program).identity,
    environment: ownVariablesOf(spec, name),
    secrets: secrets.map((pair) => pair.join("=")).toSorted(),
    secretModes: secrets.length === 0 ? [] : secretModesOf(input, name),
    revision: new Map(Object.entries(input.revisions ?? {})).get(name),
    isStopped: isStopped(input, name),
  };
  // A setting that a later release adds must not change the ID while nobody uses it.
  const used = Object.entries(fields).filter(([, value]) => (Array.isArray(value) ? value.length > 0 : Boolean(value)));
  return hash("sha256", JSON.stringify(used.toSorted(([left], [right]) => (left < right ? -1 : 1)))).slice(
    0,
    ID_DIGITS,
  );
}

function isInId(key: (typeof programFieldNames)[number]): key is Exclude<typeof key, "image" | "volumes"> {
  return !FIELDS_OUTSIDE_ID.has(key) && !isTimeOfCheck(key);
}

function isStopped({ stopped = [] }: GuestInput, name: string): boolean {
  return stopped.includes(name);
}

function secretModesOf({ spec, secretModesOfRuns }: GuestInput, name: string): readonly string[] {
  return secretModesOfRuns?.get(name) ?? spec.secretModes;
}

function isRun({ runs = [] }: GuestInput, name: string): boolean {
  return runs.includes(name);
}

function partOf<Part>(parts: ReadonlyMap<string, Part>, { name }: Program): Part {
  const part = parts.get(name);
  if (part === undefined) throw new BlixardError("INTERNAL", `program ${name} has no image or no root`);
  return part;
}
