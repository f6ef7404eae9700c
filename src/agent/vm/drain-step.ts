/** Precedes each step that halts a guest: the guest leaves its services, and finishes its requests. */
import { vmDrain } from "#gen/telemetry/spans.ts";
import { formatDuration } from "#base/quantity.ts";
import { DRAINING } from "#model/vm/vm.ts";
import { machineOf, type StepContext, unlessStopped } from "./step-context.ts";
import { resumeMachine, spanOf, type StepOrder } from "./step-effects.ts";
import { withDeadline } from "#base/waiting.ts";

/**
 * Returns whether the step should go on. Otherwise, the guest has ended or there is a newer request, and the plan
 * decides again.
 * @throws the reason of `vm.stopped`. The next daemon drains the guest again
 */
export async function drainGuest(context: StepContext, order: StepOrder, superseded: AbortSignal): Promise<boolean> {
  const { vm } = context;
  const machine = machineOf(vm);
  const { reason, message } = vm.life.observed;
  await finishRequests(context, order, superseded);
  if (vm.life.observed.reason === DRAINING) vm.observe({ ...vm.life.observed, reason, message });
  return vm.machine === machine && !superseded.aborted;
}

/**
 * The last step of a VM before the guardian shuts its guest down with the host. The guest stays out of its services. A
 * paused one runs again, because it would not notice the request, and would lose what it has not written to its disks.
 */
export async function prepareForHostShutdown(context: StepContext, order: StepOrder, late: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  const { role, migration, desiredState } = order.assignment;
  // The guest of a move may run on the other node already.
  if (vm.machine === undefined || role !== "primary" || migration !== undefined) return;
  if (desiredState === "paused" && vm.life.observed.state === "paused")
    await unlessStopped(vm, resumeMachine(environment, order, vm.machine));
  else await finishRequests(context, order, late);
}

/** New requests wait meanwhile, so one that never ends, such as a WebSocket, must not take the whole drain time. */
const LONGEST_HELD_DRAIN_MS = 10_000;

/** Resolves when all nodes hold the VM's new requests, and the guest has finished the others. */
export function finishHeldRequests(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { clock } = context.environment;
  return withDeadline(clock, LONGEST_HELD_DRAIN_MS, signal, (late) => finishRequests(context, order, late, true));
}

/** @param staysUp the guest goes on running, so the VM's reason stays as it is */
async function finishRequests(
  { vm, environment }: StepContext,
  order: StepOrder,
  signal: AbortSignal,
  staysUp = false,
): Promise<void> {
  const { tracing, logger } = environment.vmTelemetry.telemetry;
  const machine = machineOf(vm);
  const canAnswer = (): boolean => vm.machine === machine && vm.life.observed.machine?.phase === "ready";
  const drain = canAnswer() ? await unlessStopped(vm, environment.services.drainOf(machine.vmId)) : undefined;
  if (drain === undefined) return;

  const limit = formatDuration(drain.timeoutMs);
  const halted = new AbortController();
  let lastObstacle = "a node does not answer";

  function onWaiting(obstacle: string): void {
    if (!canAnswer()) return halted.abort();
    if (obstacle === lastObstacle) return;
    lastObstacle = obstacle;
    if (staysUp) return;
    vm.observe({
      ...vm.life.observed,
      reason: DRAINING,
      message: `finishing its requests for up to ${limit}: ${obstacle}`,
    });
  }

  await tracing.span(vmDrain, spanOf(environment, order), async (span) => {
    const result = await drain.run(AbortSignal.any([signal, vm.stopped, halted.signal]), onWaiting);
    span.setAttributes({ "blixard.vm.drain.result": result });
    if (result === "timeout")
      logger.warn(`the drain time of ${limit} is over, but ${lastObstacle}`, { "blixard.vm.id": machine.vmId });
  });
  vm.stopped.throwIfAborted();
}
