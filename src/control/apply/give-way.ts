/** Decides how a VM that stays gives up what the apply needs. Changes nothing. */
import { BlixardError } from "#base/errors.ts";
import { mustStopForCopy } from "#disks/rules/check-volume-change.ts";
import { refuseBusyVolumes } from "#disks/volumes/busy-volumes.ts";
import { claimOfVolume } from "#kinds/declared/vm-links.ts";
import { statusOfVolume, volumeKind } from "#kinds/declared/volume.ts";
import type { Vm, VmIntent, VmSpec } from "#model/vm/vm.ts";
import {
  describeMounts,
  isMountedAlike,
  joinVolume,
  mountsOfDisk,
  namedVolumes,
  splitVolume,
} from "#model/vm/vm-disk.ts";
import { isStopped, isSuspended, wantedSettings } from "#model/vm/vm-intent.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import { hasArrived, volumesOf } from "#disks/rules/vm-volumes.ts";
import { publishedPortsOf } from "#model/vm/vm-network.ts";
import { planSettings } from "../vm/plan-vm-update.ts";
import { type Need, type Planning, stepFor, type DeclaredObject, type Transition, type Preemption } from "./steps.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";
import { hasSameContent } from "#base/same-content.ts";
import { FOREIGN_VOLUMES } from "#model/vm/program-data.ts";
import type { VmProgram } from "#model/vm/vm-programs.ts";

/** A guest may have the VM's present settings. */
export function hasGuest(vm: Vm): boolean {
  return vm.placement?.nodeId !== undefined && !isStopped(vm);
}

/** Returns the changes of its volumes for which the VM first has to stop, or to give a volume up. */
export function findOwnNeeds(vm: Vm, next: VmIntent, mayRestart: boolean): readonly Need[] {
  const again = volumesOf(vm)
    .filter(hasArrived)
    .flatMap(({ name, volume, ...had }) => {
      const wanted = next.volumes?.find(({ id }) => id === volume.id);
      if (wanted === undefined || (isMountedAlike(wanted, had) && volume.state !== "released")) return [];
      return { ...claimOfVolume(next.project, name), description: `volume ${name} ${describeMounts(wanted)}` };
    });
  if (mustStopForCopy(vm, next)) return [{ description: "a second copy of its disks" }, ...again];
  // As in Docker, a service starts again with other mounts. Its program would hold the folder open, or never look again.
  const restarts = mayRestart && next.spec.labels[SERVICE_LABEL] !== undefined && hasGuest(vm);
  return restarts ? [{ description: "other volumes" }, ...again] : again;
}

/** @param next the VM as the file declares it */
export function preemptionsOfVm(
  planning: Planning,
  target: DeclaredObject,
  vm: Vm,
  next: VmIntent,
): Transition["giveWay"] {
  const { intent, status } = vm;
  const { id, name, project } = intent;
  const { header, timeMs, view } = planning;
  const { spec: before, isNodeLossDefault, imageDigest } = wantedSettings(intent);
  const copiesOf = (owner: VmIntent, text: string) =>
    owner.volumes?.find((each) => each.name === splitVolume(text).name)?.copies;
  const volumes = next.spec.volumes.filter((text) => copiesOf(intent, text) === copiesOf(next, text));
  const kept = keptSpec(before, { ...next.spec, volumes });
  const removedVolumes = before.volumes
    .filter((text) => !kept.volumes.includes(text))
    .map((text) => splitVolume(text).name);
  const stopping = stepFor("stop", target, ({ vms }, request, signal) =>
    vms.changeVm("stop", { ...request, vm: id, beginsRelease: next.desiredState === "running" }, signal),
  );
  const stop = { ...stopping, startsGuests: next.desiredState === "running" };
  const changes = hasGuest(vm)
    ? { spec: {}, removedVolumes }
    : { spec: { ...kept, onNodeLoss: isNodeLossDefault ? undefined : kept.onNodeLoss }, isWhole: true };
  const release = stepFor("release", target, ({ vms }, request, signal) =>
    vms.updateVm({ ...request, ...changes, vm: id, imageDigest, removedLabels: [] }, signal),
  );
  /** Without its volumes, the root disk counts as the VM's data. The next plan must not be the first to say so. */
  function checkRelease(): void {
    const released = { ...intent, spec: { ...intent.spec, volumes: kept.volumes } };
    refuseBusyVolumes(view, intent, released);
    planSettings(released, next, { ...header, timeMs });
  }
  const refusal = (state: string): Preemption => ({
    step: stop,
    stopsGuest: true,
    check(reason) {
      throw new BlixardError("VM_STATE_CONFLICT", `${reason}, but VM ${name} gives nothing up while it is ${state}`, {
        hint: `Continue it first: \`blixard vm resume ${name} --wait\`.`,
      });
    },
  });

  function byStopping(): Preemption {
    const preemption = { wait: `the stop of VM ${name}`, stopsGuest: true };
    if (intent.desiredState === "stopped") return preemption;
    const check = (reason: string): void => {
      checkRelease();
      if (next.desiredState !== "stopped") planning.requireRestart(`${reason}, so VM ${name} has to stop first`);
    };
    return { ...preemption, step: stop, check };
  }

  function byDetaching(volumeName: string, isWritten: boolean): Preemption {
    const volume = view.object(volumeKind, project, volumeName);
    const { message = "" } = volume === undefined ? {} : statusOfVolume(view, volume);
    const wait = `the detach of volume ${volumeName} from VM ${name}${message && ` (${message})`}`;
    if (isWritten || !removedVolumes.includes(volumeName)) return { wait };
    return { wait, step: release, check: checkRelease };
  }

  return (need, isWritten) => {
    if ("resource" in need && need.resource === "diskBytes") return undefined;
    if (isSuspended(vm) || status.hasSavedMemory) return refusal("suspended");
    if (intent.desiredState === "paused") return refusal("paused");
    if ("scope" in need && need.scope === claimOfVolume(project, need.value).scope) {
      // A running guest that is left with one copy could not get a volume with two again.
      const copied = (next.volumes ?? []).filter(({ copies }) => copies > intent.spec.diskCopies);
      const losesCopy = copied.length > 0 && !copied.some((each) => intent.volumes?.some((had) => had.id === each.id));
      // A guest that keeps a volume must not run without it in between.
      const getsOneBack = next.volumes?.some((each) => removedVolumes.includes(each.name)) === true;
      // A further program can give a volume up only with its settings, which change at a start.
      const changesPrograms = !hasSameContent(before.programs, kept.programs);
      return (losesCopy || getsOneBack || changesPrograms) && !isWritten && hasGuest(vm)
        ? byStopping()
        : byDetaching(need.value, isWritten);
    }
    if (hasGuest(vm)) return byStopping();
    return isWritten ? {} : { step: release, check: checkRelease };
  };
}

/** Returns the settings without all that the next ones lack. They need no claim, no quota and no right of their own. */
function keptSpec(before: VmSpec, next: VmSpec): VmSpec {
  // A volume that gets or loses one of its mounts leaves as a whole.
  const [had, wanted] = [namedVolumes(before.volumes), namedVolumes(next.volumes)];
  const staying = had.filter((disk) => wanted.some((each) => each.name === disk.name && isMountedAlike(each, disk)));
  const volumes = staying.flatMap(mountsOfDisk).map(joinVolume);
  const spec = {
    ...before,
    vcpus: Math.min(before.vcpus, next.vcpus),
    memoryBytes: Math.min(before.memoryBytes, next.memoryBytes),
    volumes,
    programs: programsWithin({ ...before, volumes }),
  };
  if (!differingFields(before, next).includes("network")) return spec;
  if (before.network.kind !== "user") return { ...spec, readyPort: 0, network: { kind: "none" } };
  const wantedPorts = publishedPortsOf(next.network);
  const ports = before.network.ports.filter(({ hostAddress, hostPort, protocol }) =>
    wantedPorts.some(
      (port) => port.hostAddress === hostAddress && port.hostPort === hostPort && port.protocol === protocol,
    ),
  );
  return { ...spec, readyPort: 0, network: { ...before.network, ports } };
}

/** Takes from each program what its VM no longer has. */
function programsWithin({ programs, disks, volumes }: VmSpec): readonly VmProgram[] {
  const names = [...disks, ...volumes.map(splitVolume)].flatMap(({ name, path }) => (path === undefined ? [] : name));
  // A program with an empty list would mount them all.
  const placeholder = names.slice(0, 1).map((name) => `${name}:${FOREIGN_VOLUMES}/${name}`);
  return programs.map((program) => {
    const own = program.volumes.filter((text) => names.includes(splitVolume(text).name));
    return own.length === program.volumes.length
      ? program
      : { ...program, volumes: own.length > 0 ? own : placeholder };
  });
}
