/** Decides how a guest finds out that a program is ready, and that it still works. Pure. */
import { DOCKER_CHECK, type ImageConfig } from "#model/image/image-config.ts";
import { liveTimeoutOf } from "#model/liveness/liveness.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { FIRST_LIVE_CHECK_MS } from "#model/vm/program-rules.ts";
import { type CheckTimes, planReadySchedule, type ReadySchedule } from "#model/vm/ready-schedule.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { LivePlan, ReadyPlan } from "./plan-format.ts";
import type { Program } from "./program-process.ts";

/** Most programs that cannot work end at once. So one without a check is ready when it has run for this long. */
const SETTLE_MS = 1000;
/** The boot timeout, or the judge of a release, ends such a wait much sooner. */
const UNLIMITED_MS = 365 * 24 * 3600 * 1000;
/** A live check runs this often within its timeout. */
const LIVE_CHECKS_PER_TIMEOUT = 3;
/** This ready command only turns the image's check off. */
const NO_CHECK = "true";
/** A program with this one, such as a migration, only counts when it has completed. */
const NEVER_READY = "false";

export interface CheckInput {
  readonly spec: VmSpec;
  readonly program: Program;
  readonly image: ImageConfig;
  /** A job often has the image of a server, whose check it would never pass. */
  readonly usesImageCheck: boolean;
  readonly mustPass: boolean;
}

export function planReadiness(input: CheckInput): ReadyPlan {
  const { spec, program, image, mustPass } = input;
  const readyPort = program.name === MAIN_PROGRAM ? spec.readyPort : 0;
  const { check, times } = chooseCheck(input, readyPort !== 0);
  const patienceMs = mustPass ? 0 : program.readyPatienceMs;
  const always = (schedule: ReadySchedule) => ({ check, patienceMs, schedule, scheduleWithNewData: schedule });
  const plain = planReadySchedule({ times: undefined, isServer: false, hasNewData: false });
  if (readyPort !== 0) return { ...always({ ...plain, listenerWaitMs: UNLIMITED_MS }), ports: [readyPort] };
  if (program.name !== MAIN_PROGRAM && program.readyCommand === NEVER_READY && patienceMs === 0)
    return { ...always({ ...plain, delayMs: UNLIMITED_MS }), ports: [] };
  if (check === undefined) {
    const isAtOnce = program.readyCommand === NO_CHECK && spec.programs.length === 0;
    return { ...always({ ...plain, delayMs: isAtOnce ? 0 : SETTLE_MS }), ports: [] };
  }
  const exposed = image.exposedPorts.flatMap(({ port, protocol }) => (protocol === "tcp" ? port : []));
  const isServer = exposed.length > 0 && runsImageProgram(program, image);
  return {
    check,
    patienceMs,
    // A server may be set to another port than its image says. Beside other programs, such a port may be theirs.
    ports: spec.programs.length === 0 ? [] : exposed,
    schedule: planReadySchedule({ times, isServer, hasNewData: false }),
    scheduleWithNewData: planReadySchedule({ times, isServer, hasNewData: true }),
  };
}

/** A check of the user replaces that of the image. */
function chooseCheck(
  { program, image: { healthCheck }, usesImageCheck }: CheckInput,
  hasReadyPort: boolean,
): { readonly check: ReadyPlan["check"]; readonly times?: CheckTimes | undefined } {
  if (program.readyCommand === NO_CHECK) return { check: undefined };
  if (program.readyCommand !== "") {
    const timeoutMs = program.readyPatienceMs || UNLIMITED_MS;
    const hasTimes = program.readyIntervalMs + program.readyStartPeriodMs + program.readyStartIntervalMs > 0;
    const check = { subject: "the ready command", command: inShell(program.readyCommand), timeoutMs };
    return { check, times: hasTimes ? timesOf(program, healthCheck) : undefined };
  }
  if (healthCheck === undefined || hasReadyPort || !usesImageCheck) return { check: undefined };
  const { command, timeoutMs } = healthCheck;
  return { check: { subject: "the image's health check", command, timeoutMs }, times: timesOf(program, healthCheck) };
}

/** As in Docker, a time that the VM leaves out is that of the image. */
function timesOf(program: Program, ofImage: CheckTimes = { ...DOCKER_CHECK, startPeriodMs: 0 }): CheckTimes {
  return {
    intervalMs: program.readyIntervalMs || ofImage.intervalMs,
    startPeriodMs: program.readyStartPeriodMs || ofImage.startPeriodMs,
    startIntervalMs: program.readyStartIntervalMs || ofImage.startIntervalMs,
  };
}

/** A worker often has the image of a web server, with its ports. Further options do not make another program. */
function runsImageProgram({ entrypoint, command }: Program, image: ImageConfig): boolean {
  if (entrypoint.length > 0) return false;
  return (command[0] ?? "-").startsWith("-") || image.command.every((word, index) => word === command[index]);
}

/** The node checks the main program, because it can tell whether the host is to blame. */
export function planLiveness(program: Program): LivePlan | undefined {
  if (program.name === MAIN_PROGRAM || program.liveCommand === "") return undefined;
  const timeoutMs = liveTimeoutOf(program);
  return {
    command: inShell(program.liveCommand),
    timeoutMs,
    pauseMs: Math.floor(timeoutMs / LIVE_CHECKS_PER_TIMEOUT),
    firstPatienceMs: FIRST_LIVE_CHECK_MS + timeoutMs,
  };
}

/** The guest uses its own shell if the image has none. */
function inShell(script: string): readonly string[] {
  return ["/bin/sh", "-c", script];
}
