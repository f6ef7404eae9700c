/** Steps by which guests move between nodes. */
import { momentOf } from "#base/clock.ts";
import { BlixardError, causeChain, toBlixardError, withContext } from "#base/errors.ts";
import { NOT_NEEDED, retryWhile, succeeds, unlessAborted } from "#base/waiting.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { exitMeanings } from "#model/vm/vm-exit.ts";
import { vmOperationDuration } from "#gen/telemetry/metrics.ts";
import { vmMigrate, vmMigrateDisks, vmMigrateMemory } from "#gen/telemetry/spans.ts";
import type { VmMigration } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import type { MigrationEnd } from "#model/vm/vm-migration.ts";
import type { GuestState, Machine } from "#runtime/runtime.ts";
import { reasonOfMove } from "../guest/guest-history.ts";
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
import { claimForTransfer, markDisksAsRun } from "#disks/node/claim-disks.ts";
import { readDiskSets, readSnapshots } from "#disks/node/disk-steps.ts";
import { requireReachable, routeTo, whileReachable } from "#disks/node/send-copy.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import { errorType } from "./vm-telemetry.ts";
import { doneReportOf, volumeDisksOf } from "#disks/rules/vm-volumes.ts";
import { withMachineVolumes } from "#disks/node/volume-observation.ts";
import { whyRuntimeCannotMove } from "#model/image/guest-runtime.ts";

/** Sends the guest to another node. It continues here if that fails. */
export async function migrate(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment } = context;
  const { assignment } = order;
  const { clock } = environment;
  const target = vm.machine;
  const end = await transferGuest(context, order, signal);
  if (end.kind === "arrived") vm.observe(guestSent(vm.life.observed, assignment, clock.now()));
  if (!(await endMigration(environment, assignment, end, vm.stopped))) {
    // The other node has the VM. The next assignment tells this one to give it up.
    await unlessAborted(new Promise(() => undefined), signal).catch(() => undefined);
    return;
  }
  const failure = end.kind === "called_off" ? end.failure : "it was called off";
  let phase: "ready" | "paused" = "paused";
  try {
    if (target === undefined || vm.machine !== target) return;
    if (needsOwnCopy(assignment.migration, target)) {
      // The cluster may have begun another copy already.
      await unlessStopped(
        vm,
        vm.copies.without("a move was called off", () => target.diskCopy.end()),
      );
    }
    await unlessStopped(vm, target.resume());
    phase = "ready";
  } finally {
    // This step is not repeated, because the migration is over. A guest that counts as paused is resumed by the next one.
    vm.observe(migrationCalledOff(vm.life.observed, assignment, { failure, phase }, clock.now()));
  }
}

async function transferGuest(
  { vm, environment }: StepContext,
  order: StepOrder,
  signal: AbortSignal,
): Promise<MigrationEnd> {
  const { assignment } = order;
  const target = vm.machine;
  if (target === undefined) return { kind: "called_off", failure: "its guest has ended" };
  const mayMove = vm.life.observed.machine?.phase === "ready";
  vm.observe(mayMove ? migrationBegan(vm.life.observed, assignment, environment.clock.now()) : vm.life.observed);
  const send = (): Promise<MigrationEnd> =>
    environment.innerVms
      .without(target, signal, () => sendGuest({ vm, environment }, order, target, mayMove, signal))
      .catch(calledOff);
  const sent = await (assignment.migration?.swap ? send() : vm.copies.without("a migration began", send));
  const exit = vm.machine === target ? undefined : vm.life.observed.lastExit;
  // Whatever failed first was only a consequence.
  return sent.kind === "called_off" && exit !== undefined
    ? { ...sent, failure: `${exitMeanings[exit.cause].message} during the transfer` }
    : sent;
}

/** Creates the machine for a guest that another node sends. */
export async function receive(context: StepContext, order: StepOrder, signal: AbortSignal): Promise<void> {
  const { vm, environment, image } = context;
  const { offer } = vm;
  if (offer === undefined) throw new BlixardError("INTERNAL", "no node has offered a guest");
  const { migration } = order.assignment;
  try {
    if (offer.epoch !== migration?.epoch) throw new BlixardError("VM_STATE_CONFLICT", "the migration was called off");
    await claimForTransfer(environment.runtime.diskSets, order.assignment);
    const damage = await environment.runtime.checkCopy(vm.life.vmId, "idle");
    if (damage !== undefined) throw new BlixardError("DISK_MISSING", `its copy of the disks is damaged: ${damage}`);
    const secrets = await unlessAborted(context.secrets.read(order.assignment), signal);
    const arriving = await receiveMachine(environment, order, { image, secrets }, offer.state, signal);
    const bootTimeoutMs = bootTimeoutOf(order.assignment, environment.capabilities.accelerator);
    const timeMs = environment.clock.now();
    const observed = machineArriving(vm.life.observed, order.assignment, arriving, bootTimeoutMs, timeMs);
    vm.observe(withMachineVolumes(observed, volumeDisksOf(order.assignment.spec).map(doneReportOf)));
    vm.attach(arriving);
    if (migration.swap !== undefined) await succeeds(arriving.diskCopy.prepare());
    offer.accepted.resolve();
  } catch (error) {
    vm.observe(arrivalFailed(vm.life.observed));
    offer.accepted.reject(error);
  }
}

/** The guest does not come, and this node keeps its copy of the disks. */
export async function dropArrival({ vm }: StepContext): Promise<void> {
  const waiting = machineOf(vm);
  const { exit } = await unlessStopped(vm, waiting.shutdown({ timeoutMs: 0, force: true }));
  vm.machineEnded(waiting, exit);
}

/** The guest has arrived, and belongs to this node from now on. */
export async function continueGuest(context: StepContext, order: StepOrder): Promise<void> {
  const { vm, environment, signals } = context;
  const arrived = machineOf(vm);
  const { arrival } = order.assignment;
  // Spans that were open when the other node halted the guest arrive here.
  if (arrival !== undefined) {
    signals.guest.halted(reasonOfMove(arrival.migration), arrival.migration.trace, arrival.haltTimeMs);
  }
  let pauseMs: number;
  try {
    pauseMs = await unlessStopped(vm, continueMachine(environment, order, arrived));
  } catch (error) {
    vm.stopped.throwIfAborted();
    const message = "a guest that has arrived cannot continue; the VM boots from its disks";
    environment.vmTelemetry.telemetry.logger.error(message, { "blixard.vm.id": vm.life.vmId }, error);
    const { exit } = await unlessStopped(vm, arrived.shutdown({ timeoutMs: 0, force: true }));
    return vm.machineEnded(arrived, exit);
  }
  signals.guest.continued(environment.clock.now());
  vm.observe(guestArrived(vm.life.observed, order.assignment, pauseMs, momentOf(environment.clock)));
  await unlessStopped(vm, publishPorts(environment, arrived));
  await markDisksAsRun(environment.runtime.diskSets, order.assignment);
  await readDiskSets(context);
  await succeeds(readSnapshots(context));
}

// --- The sender's half of a migration: the other node prepares a machine, the guest goes there, the store decides.

/** The other node gets its assignment at the same time as this one. */
const EXPECTATION_MS = 15_000;
const phaseSpans = { disks: vmMigrateDisks, memory: vmMigrateMemory };
const RETRY = { initialMs: 50, maximumMs: 2_000 };

/** A failure calls the move off. @param mayMove the guest runs */
async function sendGuest(
  { vm, environment }: Pick<StepContext, "vm" | "environment">,
  { assignment, trace }: StepOrder,
  machine: Machine,
  mayMove: boolean,
  signal: AbortSignal,
): Promise<MigrationEnd> {
  const { peerNodes, vmTelemetry } = environment;
  const { vmId, migration, nextDiskCopy } = assignment;
  if (migration === undefined) return calledOff(new BlixardError("INTERNAL", "the VM has no other node"));
  const { telemetry } = vmTelemetry;
  const attributes = { ...vmTelemetry.identify(assignment), "blixard.vm.target_node": migration.toNodeId };
  const parent = migration.trace ?? trace.parent;
  const inPhase = <T>(phase: keyof typeof phaseSpans, work: () => Promise<T>): Promise<T> =>
    telemetry.tracing.span(phaseSpans[phase], { attributes: vmTelemetry.identify(assignment) }, work);
  try {
    const haltTimeMs = await telemetry.tracing.span(vmMigrate, { attributes, parent, links: trace.links }, async () => {
      const { state } = machine.migration;
      if (!mayMove) throw new BlixardError("VM_STATE_CONFLICT", "the guest does not run");
      const receiver = await requireReachable(environment, migration, signal);
      // A server of 0.2.0 may have planned the move.
      const obstacle = whyRuntimeCannotMove(state.machine, receiver);
      if (obstacle !== undefined) throw new BlixardError("VERSION_UNSUPPORTED", `${migration.toNodeId} ${obstacle}`);
      // The other node would connect the guest to its network at once.
      await vm.copies.awaitOldGuest(signal);
      // A change would miss the move's own copy, or let a guest run again that has been sent. Later changes are refused.
      await unlessAborted(vm.copies.awaitChanges(), signal);
      // This waits for the rest of a change that an earlier daemon began.
      await environment.runtime.listSnapshots(vmId);
      const send = async (until: AbortSignal): Promise<number> => {
        await prepareReceiver(environment, vmId, migration, state, until);
        return inPhase("memory", () => machine.migration.send(peerNodes.connect(vmId, migration), until));
      };
      const fill = (until: AbortSignal): Promise<number> =>
        whileReachable(environment, migration, until, (over) =>
          inPhase("disks", () => machine.diskCopy.begin(routeTo(environment, vmId, migration), {}, over)),
        );
      if (needsOwnCopy(migration, machine)) return whileCopied(machine, signal, fill, send);
      if (nextDiskCopy !== undefined) await inPhase("disks", () => vm.copies.awaitReplacement(nextDiskCopy, signal));
      return send(signal);
    });
    return { kind: "arrived", haltTimeMs };
  } catch (error) {
    const seconds = Math.max(0, environment.clock.now() - migration.timeMs) / 1000;
    telemetry.metrics
      .bind(vmOperationDuration, { "blixard.vm.operation": "migrate", ...errorType(error) })
      .record(seconds, migration.trace);
    return calledOff(error);
  }
}

/** The disks go as a copy that lasts only for this move. */
function needsOwnCopy(migration: VmMigration | undefined, machine: Machine): boolean {
  return migration?.swap === undefined && machine.migration.hasDisks();
}

/** Does `send` while the other node has a complete copy of the disks. */
async function whileCopied(
  { diskCopy }: Machine,
  signal: AbortSignal,
  fill: (signal: AbortSignal) => Promise<number>,
  send: (signal: AbortSignal) => Promise<number>,
): Promise<number> {
  const over = new AbortController();
  const until = AbortSignal.any([signal, over.signal]);
  let sending: Promise<number> | undefined;
  try {
    await fill(until);
    sending = send(until);
    return await Promise.race([sending, diskCopy.keep(until)]);
  } catch (error) {
    over.abort(error);
    // First, because the hypervisor may wait for a write.
    await diskCopy.end();
    await sending?.catch(() => undefined);
    throw error;
  } finally {
    over.abort(NOT_NEEDED);
  }
}

function calledOff(error: unknown): MigrationEnd {
  return { kind: "called_off", failure: causeChain(error).join(": ") || toBlixardError(error).code };
}

async function prepareReceiver(
  { clock, peerNodes }: VmEnvironment,
  vmId: string,
  migration: VmMigration,
  state: GuestState,
  signal: AbortSignal,
): Promise<void> {
  const untilMs = clock.monotonicMs() + EXPECTATION_MS;
  const isEarly = (error: unknown): boolean =>
    toBlixardError(error).code === "VM_NOT_ON_NODE" && clock.monotonicMs() < untilMs;
  const prepare = (): Promise<void> => peerNodes.prepareMigration(vmId, migration, state, signal);
  await retryWhile({ clock, backoff: RETRY, signal }, isEarly, prepare).catch((error: unknown) => {
    signal.throwIfAborted();
    throw withContext(error, `${migration.toNodeId} could not take the guest`);
  });
}

/**
 * Returns whether the VM stays on this node. Until there is an answer, the guest may already run on the other one.
 * @throws the reason of `stopped`
 */
async function endMigration(
  { clock, endMigration: end, vmTelemetry }: VmEnvironment,
  { vmId, migration }: VmAssignment,
  how: MigrationEnd,
  stopped: AbortSignal,
): Promise<boolean> {
  const { tasks, tracing } = vmTelemetry.telemetry;
  const warning = "cannot find out who has the guest of a migration; trying again";
  return tasks.retry({ name: "migration", vmId, warning, clock, backoff: RETRY, signal: stopped }, () =>
    tracing.run(migration?.trace, () => end(vmId, migration?.epoch ?? 0, how)),
  );
}
