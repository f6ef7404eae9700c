/** Precedes each step that halts a guest on request: the guest leaves its services, and finishes its requests. */
import { vmDrain } from "#gen/telemetry/spans.ts";
import { formatDuration } from "#base/quantity.ts";
import { DRAINING } from "#model/vm/vm.ts";
import { machineOf, type StepContext, unlessStopped } from "./step-context.ts";
import { spanOf, type StepOrder } from "./step-effects.ts";

/**
 * Returns whether the step should go on. Otherwise, the guest has ended or there is a newer request, and the plan
 * decides again.
 * @throws the reason of `vm.stopped`. The next daemon drains the guest again
 */
export async function drainGuest(
  { vm, environment }: StepContext,
  order: StepOrder,
  superseded: AbortSignal,
): Promise<boolean> {
  const { tracing, logger } = environment.vmTelemetry.telemetry;
  const machine = machineOf(vm);
  const canAnswer = (): boolean => vm.machine === machine && vm.life.observed.machine?.phase === "ready";
  const drain = canAnswer() ? await unlessStopped(vm, environment.services.drainOf(machine.vmId)) : undefined;
  if (drain === undefined) return vm.machine === machine && !superseded.aborted;

  const { reason, message } = vm.life.observed;
  const limit = formatDuration(drain.timeoutMs);
  const halted = new AbortController();
  let lastObstacle = "a node does not answer";

  function onWaiting(obstacle: string): void {
    if (!canAnswer()) return halted.abort();
    if (obstacle === lastObstacle) return;
    lastObstacle = obstacle;
    vm.observe({
      ...vm.life.observed,
      reason: DRAINING,
      message: `finishing its requests for up to ${limit}: ${obstacle}`,
    });
  }

  await tracing.span(vmDrain, spanOf(environment, order), async (span) => {
    const result = await drain.run(AbortSignal.any([superseded, vm.stopped, halted.signal]), onWaiting);
    span.setAttributes({ "blixard.vm.drain.result": result });
    if (result === "timeout")
      logger.warn(`the drain time of ${limit} is over, but ${lastObstacle}`, { "blixard.vm.id": machine.vmId });
  });
  vm.stopped.throwIfAborted();
  if (vm.life.observed.reason === DRAINING) vm.observe({ ...vm.life.observed, reason, message });
  return vm.machine === machine && !superseded.aborted;
}
