/** Carries out a restart that needs no boot (`model/program-restart.ts`), and waits for the new programs. */
import { momentOf } from "#base/clock.ts";
import { causeChain, toBlixardError } from "#base/errors.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { bootTimeoutOf, stopTimeoutOf } from "#model/vm/guest-timeouts.ts";
import type { MachinePrograms, ProgramRequest, ProgramStatus } from "#runtime/machine-programs.ts";
import {
  machineAcceptsPlans,
  planRefused,
  programRestartBegan,
  programsChecked,
  programsStarted,
  programsStopping,
  type SeenPrograms,
} from "../state/program-observation.ts";
import { finishHeldRequests } from "./drain-step.ts";
import { machineOf, type StepContext } from "./step-context.ts";
import { programRequestOf, type StepOrder } from "./step-effects.ts";
import { programNamesOf } from "#model/program-names.ts";

/** A guest that has not followed a plan after so many attempts boots instead. */
const MAXIMUM_ATTEMPTS = 3;
const ANSWER_TIMEOUT_MS = 10_000;
/** The guest's words become part of the VM's status. */
const MAXIMUM_FAILURE_LENGTH = 300;

/** The old programs serve until the guest has all that the new ones need. */
export async function restartPrograms(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment, image, secrets } = context;
  const { assignment, trace } = order;
  const machine = machineOf(vm);
  const { programs } = machine;
  if (programs === undefined) return vm.observe(machineAcceptsPlans(vm.life.observed, false));
  vm.observe(programRestartBegan(vm.life.observed, assignment));
  let request: ProgramRequest | undefined;
  try {
    const values = await unlessAborted(secrets.read(assignment), signal);
    const own = programRequestOf(assignment, await image.materialize(assignment, trace, signal), values);
    request = own;
    await environment.innerVms.change(machine, signal, (runs) =>
      followPlan(context, order, programs, { ...own, runs }, signal),
    );
    if (vm.machine === machine) vm.observe(programsStarted(vm.life.observed, assignment, momentOf(environment.clock)));
  } catch (error) {
    if (signal.aborted || vm.machine !== machine) return;
    // A boot would lack the same image or secret.
    if (request === undefined || !giveUp(context, order, error)) throw error;
  }
}

async function followPlan(
  context: StepContext,
  order: StepOrder,
  programs: MachinePrograms,
  request: ProgramRequest,
  signal: AbortSignal,
): Promise<void> {
  const { vm, environment } = context;
  const { clock, capabilities } = environment;
  const { assignment } = order;
  // Preparing may copy a volume, and a changed program may wait for a migration, as in a boot.
  const limitMs = bootTimeoutOf(assignment, capabilities.accelerator);
  await withDeadline(clock, limitMs, signal, (late) => programs.prepare(request, late));
  const own = programNamesOf((await programs.current()).spec);
  const seen = await look(context, programs, own, signal);
  // The runs of inner VMs are no part of this restart.
  const isOwn = ({ name }: ProgramStatus): boolean => own.includes(name);
  vm.observe(
    programsStopping(vm.life.observed, assignment, { ...seen, programs: seen.programs.filter(isOwn) }, momentOf(clock)),
  );
  if (vm.life.observed.machine?.programRestart?.holdsRequests === true)
    await finishHeldRequests(context, order, signal);
  signal.throwIfAborted();
  const stopMs = stopTimeoutOf(assignment, capabilities.accelerator);
  await withDeadline(clock, stopMs + limitMs, signal, (late) => programs.apply(request, late));
}

/** Returns false if the step is to be repeated. */
function giveUp({ vm, environment }: StepContext, { assignment }: StepOrder, error: unknown): boolean {
  const { observed } = vm.life;
  const failure = toBlixardError(error);
  const isRefused = failure.code === "GUEST_REQUEST_FAILED";
  // A boot would probably fail in the same way, and end the other programs too.
  if (isRefused && assignment.keepsPreviousRoot === true) {
    const why = causeChain(failure).join(": ").slice(0, MAXIMUM_FAILURE_LENGTH);
    vm.observe(planRefused(observed, assignment, why, momentOf(environment.clock)));
    return true;
  }
  if (!isRefused && observed.failedSteps + 1 < MAXIMUM_ATTEMPTS) return false;
  const message = `VM ${assignment.vmName} boots, because its guest has not restarted its programs`;
  environment.vmTelemetry.telemetry.logger.warn(message, { "blixard.vm.id": assignment.vmId }, failure);
  vm.observe(machineAcceptsPlans(observed, false));
  return true;
}

export async function checkPrograms(context: StepContext, signal: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  const machine = machineOf(vm);
  const { holdsRequests = false, listeningPrograms = [] } = vm.life.observed.machine?.programRestart ?? {};
  const awaited = holdsRequests ? listeningPrograms : [];
  // The hold must also end while the guest does not answer.
  const seen = await (machine.programs && look(context, machine.programs, awaited, signal).catch(() => undefined));
  if (vm.machine === machine) vm.observe(programsChecked(vm.life.observed, seen, momentOf(environment.clock)));
}

function look(
  { vm, environment }: StepContext,
  programs: MachinePrograms,
  mayListen: readonly string[],
  signal: AbortSignal,
): Promise<SeenPrograms> {
  return withDeadline(environment.clock, ANSWER_TIMEOUT_MS, signal, async (late) => ({
    listening: mayListen.length === 0 ? [] : await programs.listListening(mayListen, late),
    programs: await programs.list(late),
    checks: vm.life.checks ?? [],
  }));
}
