/** Steps by which guests move between nodes. */
import { momentOf } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { exitMeanings } from "#model/vm/vm-exit.ts";
import { endMigration, sendGuest } from "./migrate-guest.ts";
import {
  arrivalFailed,
  guestArrived,
  guestSent,
  machineArriving,
  migrationBegan,
  migrationCalledOff,
} from "../state/migration-observation.ts";
import { machineOf, type StepContext, unlessStopped } from "./step-context.ts";
import { continueMachine, publishPorts, receiveMachine, type StepOrder } from "./step-effects.ts";
import { claimEmptyDisks, markDisksAsRun } from "./claim-disks.ts";
import { readSetAsideDisks } from "./disk-steps.ts";

/** Sends the guest to another node. It continues here if that fails. */
export async function migrate({ vm, environment }: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { assignment } = order;
  const { clock } = environment;
  const target = machineOf(vm);
  const mayMove = vm.life.observed.machine?.phase === "ready";
  vm.observe(mayMove ? migrationBegan(vm.life.observed, assignment, clock.now()) : vm.life.observed);
  const sent = await vm.copier.without("a migration began", () =>
    sendGuest(environment, order, target, mayMove, signal),
  );
  const exit = vm.machine === target ? undefined : vm.life.observed.lastExit;
  // Whatever failed first was only a consequence.
  const end =
    sent.kind === "called_off" && exit !== undefined
      ? { ...sent, failure: `${exitMeanings[exit.cause].message} during the transfer` }
      : sent;
  if (end.kind === "arrived") vm.observe(guestSent(vm.life.observed, assignment, clock.now()));
  if (!(await endMigration(environment, assignment, end, vm.stopped))) {
    // The other node has the VM. This one is about to be told to give it up.
    await unlessAborted(new Promise(() => undefined), signal).catch(() => undefined);
    return;
  }
  if (vm.machine !== target) return;
  await unlessStopped(vm, target.resume());
  const failure = end.kind === "called_off" ? end.failure : "it was called off";
  vm.observe(migrationCalledOff(vm.life.observed, assignment, failure, clock.now()));
}

/** Creates the machine for a guest that another node sends. */
export async function receive(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment, image } = context;
  const { offer } = vm;
  if (offer === undefined) throw new BlixardError("INTERNAL", "no node has offered a guest");
  try {
    await claimEmptyDisks(environment.runtime.diskSets, order.assignment, false);
    const arriving = await receiveMachine(environment, order, image, offer.state, signal);
    const bootTimeoutMs = bootTimeoutOf(order.assignment, environment.capabilities.accelerator);
    const timeMs = environment.clock.now();
    vm.observe(machineArriving(vm.life.observed, order.assignment, arriving, bootTimeoutMs, timeMs));
    vm.attach(arriving);
    offer.accepted.resolve();
  } catch (error) {
    vm.observe(arrivalFailed(vm.life.observed));
    offer.accepted.reject(error);
  }
}

/** The guest has arrived, and belongs to this node from now on. */
export async function continueGuest(context: StepContext, order: StepOrder): Promise<void> {
  const { vm, environment } = context;
  const arrived = machineOf(vm);
  try {
    await unlessStopped(vm, continueMachine(environment, order, arrived));
  } catch (error) {
    vm.stopped.throwIfAborted();
    const message = "a guest that has arrived cannot continue; the VM boots from its disks";
    environment.vmTelemetry.telemetry.logger.error(message, { "blixard.vm.id": vm.life.vmId }, error);
    const { exit } = await unlessStopped(vm, arrived.shutdown({ timeoutMs: 0, force: true }));
    return vm.machineEnded(arrived, exit);
  }
  vm.observe(guestArrived(vm.life.observed, order.assignment, momentOf(environment.clock)));
  await unlessStopped(vm, publishPorts(environment, arrived));
  await markDisksAsRun(environment.runtime.diskSets, order.assignment);
  await readSetAsideDisks(context);
}
