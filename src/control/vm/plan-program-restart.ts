/**
 * Decides whether a request boots a VM, or touches only some of its programs (`model/program-restart.ts`). Pure.
 *
 *   vm restart                 boots, with the pending settings
 *   an apply, or --changed     restarts the programs that the pending settings touch, if these need no boot
 *   --program NAME             restarts, stops or starts that program
 *   vm start                   also starts the programs that a user has stopped
 */
import { BlixardError } from "#base/errors.ts";
import { allNodesHave } from "#model/cluster/rolling-upgrade.ts";
import { usesNodeKernel } from "#model/image/guest-runtime.ts";
import { imageOfVm, supportsPrograms } from "#model/image/image.ts";
import { findImageVersion } from "#model/image/image-versions.ts";
import { diskBytesOfImage } from "#model/image/vm-from-image.ts";
import { invalid } from "#model/names.ts";
import { programNamesOf } from "#model/program-names.ts";
import {
  changeWithStart,
  hasProgram,
  hasSeveralPrograms,
  onRootDiskOf,
  programChangeOf,
  whyBoot,
} from "#model/vm/program-changes.ts";
import { bootGenerationOf, type ProgramChange, stoppedProgramsOf } from "#model/program-restart.ts";
import { isSuspended, settingsOf, withPendingSettings } from "#model/vm/vm-intent.ts";
import type { Vm, VmIntent, VmSettings } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type ChangeKind, stateConflict } from "./operation-legality.ts";
import { startsWithPendingSettings } from "./plan-vm-update.ts";
import { requireOuterVm } from "#model/vm/inner-vm.ts";
import type { VmSpecValues } from "#model/vm/vm-fields.ts";

export interface RestartScope {
  /** The request is only for these programs. Default: it is for the whole VM. */
  readonly programs?: readonly string[] | undefined;
  /** A restart leaves the programs alone that the pending settings do not touch. */
  readonly onlyChanged?: boolean | undefined;
}

/** As `whyBoot`, with the reasons that only the cluster knows. */
export function whyBootInCluster(view: StoreView, vm: Vm, next: VmSettings): string | undefined {
  const reason = whyBoot(vm, next);
  if (reason !== undefined) return reason;
  if (!allNodesRestartPrograms(view)) return "a node still has an earlier release";
  if (next.imageDigest === vm.intent.imageDigest) return undefined;
  // An apply plans before it has imported its images.
  const images = [vm.intent, next].flatMap((settings) => imageOf(view, vm.intent, settings) ?? []);
  const areContainers = images.every((image) => supportsPrograms(image) && image.guest === undefined);
  if (!areContainers) return "only a container image can replace another one in a running guest";
  return images.every(usesNodeKernel) ? undefined : "its image has a kernel of its own";
}

/** @throws BlixardError VM_STATE_CONFLICT unless an inner VM with these settings can start now */
export function requireRoomInOuterVm(view: StoreView, project: string, spec: VmSpecValues): void {
  const outer = view.findVm(spec.runsIn, project);
  // A node of an earlier release would give the VM a guest of its own.
  const acceptsPlans = outer?.status.acceptsPlans === true && allNodesRestartPrograms(view);
  requireOuterVm(spec, outer && { ...outer, status: { ...outer.status, acceptsPlans } });
}

function allNodesRestartPrograms(view: StoreView): boolean {
  return allNodesHave(view.nodes(), "programRestarts");
}

function imageOf(view: StoreView, { project }: VmIntent, settings: VmSettings) {
  return findImageVersion(view, imageOfVm({ project, ...settings }), settings.imageDigest);
}

/**
 * Returns the VM with the settings and the programs that it has after an operation.
 * @param vm has the newest values of its secrets among its pending settings
 * @param next is the result of `planIntentChange`. For a request with programs, that was a restart
 * @throws BlixardError INVALID_ARGUMENT, VM_STATE_CONFLICT
 */
export function planStart(view: StoreView, kind: ChangeKind, scope: RestartScope, vm: Vm, next: VmIntent): VmIntent {
  const { intent } = vm;
  const { programs = [], onlyChanged = false } = scope;
  const stopped = stoppedProgramsOf(intent);
  if (programs.length > 0) return planForPrograms(view, kind, programs, vm, next);
  const { pending = settingsOf(intent) } = intent;
  const mayStayUp = kind === "restart" && onlyChanged && !next.force && hasSeveralPrograms(intent, pending);
  if (mayStayUp && whyBootInCluster(view, vm, pending) === undefined)
    return withProgramChange(intent, { ...next, pending: undefined }, pending, changeWithStart(intent, pending));
  if (kind === "restart") return planBoot(view, vm, next, []);
  if (kind !== "start" || stopped.length === 0 || isSuspended(vm)) return withNewSettings(view, kind, vm, next);
  // The node may not have stopped the guest yet, so it must see a restart in any case.
  const restarted = { ...next, restartGeneration: intent.restartGeneration + 1 };
  return whyBootInCluster(view, vm, intent) === undefined
    ? withProgramChange(intent, restarted, intent, changeWithStart(intent, intent))
    : withStopped(withNewSettings(view, kind, vm, restarted), []);
}

function withNewSettings(view: StoreView, kind: ChangeKind, vm: Vm, next: VmIntent): VmIntent {
  const { intent } = vm;
  return startsWithPendingSettings(view, kind, vm)
    ? withPendingSettings({ ...next, pending: intent.pending }, intent)
    : next;
}

function planForPrograms(view: StoreView, kind: ChangeKind, asked: readonly string[], vm: Vm, next: VmIntent) {
  const { intent } = vm;
  const all = programNamesOf(intent.spec);
  const unknown = asked.find((name) => !all.includes(name));
  if (unknown !== undefined)
    throw invalid("programs", `VM ${intent.name} has no program "${unknown}"`, `It has ${all.join(", ")}.`);
  if (isSuspended(vm) || (kind === "stop" ? intent.desiredState !== "running" : intent.desiredState === "paused"))
    throw stateConflict(kind, vm);
  const named = all.filter((name) => asked.includes(name));
  const before = intent.desiredState === "running" ? stoppedProgramsOf(intent) : all;
  const running = named.filter((name) => !before.includes(name));
  const change = {
    restarted: kind === "restart" ? running : [],
    started: kind === "stop" ? [] : named.filter((name) => before.includes(name)),
    stopped: kind === "stop" ? running : [],
  };
  const stopped = all.filter((name) => (named.includes(name) ? kind === "stop" : before.includes(name)));
  if (stopped.length > 0) requireStoppable(view, intent, stopped.length === all.length);
  const isDown = vm.status.state === "stopped" || vm.status.state === "failed";
  if (touchedBy(change).length === 0 && !(isDown && kind === "start")) return intent;
  const { pending } = intent;
  const takesPending =
    kind === "restart" &&
    pending !== undefined &&
    whyBootInCluster(view, vm, pending) === undefined &&
    touchedBy(programChangeOf(intent, pending)).every((name) => named.includes(name) && hasProgram(pending, name));
  if (takesPending) return withProgramChange(intent, { ...next, pending: undefined }, pending, change);
  if (whyBootInCluster(view, vm, intent) === undefined) return withProgramChange(intent, next, intent, change);
  // Stopping a program is no reason to change the settings of the others.
  return kind === "stop" ? withStopped(next, stopped) : planBoot(view, vm, next, stopped);
}

function touchedBy({ restarted, started, stopped }: ProgramChange): readonly string[] {
  return [...restarted, ...started, ...stopped];
}

function requireStoppable(view: StoreView, intent: VmIntent, stopsAll: boolean): void {
  const { name, owner } = intent;
  const refuse = (reason: string, hint: string): never => {
    const message = `cannot stop only some programs of VM ${name}: ${reason}`;
    throw new BlixardError("VM_STATE_CONFLICT", message, { field: "programs", hint });
  };
  if (stopsAll) refuse("no program would be left", `Stop the VM: \`blixard vm stop ${name}\`.`);
  if (owner !== undefined)
    refuse(`it belongs to ${owner.kind} ${owner.name}`, `Remove the program with \`blixard ${owner.kind} update\`.`);
  if (!allNodesRestartPrograms(view)) refuse("a node still has an earlier release", "Upgrade all nodes first.");
  // The runtime in such an image starts all programs, so the node would refuse to boot it.
  const image = imageOf(view, intent, intent);
  if (image !== undefined && !usesNodeKernel(image))
    refuse("its image has a kernel of its own", "Import the image without a kernel, or stop the whole VM.");
}

function planBoot(view: StoreView, vm: Vm, next: VmIntent, stopped: readonly string[]): VmIntent {
  const booted = withStopped(withNewSettings(view, "restart", vm, next), stopped);
  const image = booted.rootImage && booted.spec.rootDisk === "ephemeral" ? imageOf(view, booted, booted) : undefined;
  if (image === undefined) return booted;
  // The root disk is new anyway, so the VM can let go of the image that was below it.
  const rootResetTimeMs = Math.max(Math.ceil(next.operations[0]?.timeMs ?? 0), (booted.rootResetTimeMs ?? 0) + 1);
  const imageDiskBytes = Math.max(diskBytesOfImage(image), booted.spec.diskSizeBytes);
  return { ...booted, rootImage: undefined, rootResetTimeMs, imageDiskBytes };
}

/** The guest boots, without starting these programs. */
function withStopped(next: VmIntent, names: readonly string[]): VmIntent {
  const { programControl = { restartGeneration: 0, bootGeneration: 0, revisions: {}, stopped: [] } } = next;
  const stopped = names.filter((name) => hasProgram(next, name));
  return stopped.length + programControl.stopped.length === 0
    ? next
    : { ...next, programControl: { ...programControl, stopped } };
}

/** @param next has the generations and the operation of the restart */
export function withProgramChange(
  current: VmIntent,
  next: VmIntent,
  settings: VmSettings,
  change: ProgramChange,
): VmIntent {
  const { restartGeneration } = next;
  const renewed = [...change.restarted, ...change.started].map((name) => [name, restartGeneration] as const);
  const revisions = [...Object.entries(current.programControl?.revisions ?? {}), ...renewed];
  const stopped = [...stoppedProgramsOf(current), ...change.stopped].filter((name) => !change.started.includes(name));
  const [operation, ...earlier] = next.operations;
  return {
    ...next,
    ...onRootDiskOf(current, settingsOf(settings)),
    operations: operation === undefined ? earlier : [{ ...operation, programs: change }, ...earlier],
    programControl: {
      restartGeneration,
      bootGeneration: bootGenerationOf(current),
      revisions: Object.fromEntries(revisions.filter(([name]) => hasProgram(settings, name))),
      stopped: stopped.filter((name) => hasProgram(settings, name)),
    },
  };
}
