/**
 * An inner VM has no guest of its own. Its program runs once in the guest of the outer VM that `runsIn` names, and so can
 * use that one's volumes, which only one guest can mount. Pure.
 *
 * In all else it is a VM: it has a name, a state, an exit and a log. So jobs and `compose run` need no second kind of run.
 */
import { BlixardError } from "#base/errors.ts";
import { invalid } from "../names.ts";
import { splitVolume } from "./vm-disk.ts";
import type { VmSpecValues } from "./vm-fields.ts";
import { publishedPortsOf } from "./vm-network.ts";
import type { Vm, VmIntent } from "./vm.ts";

/** A guest runs at most this many of them at once. */
export const MAXIMUM_INNER_VMS = 8;

/** Returns the settings with those that an inner VM cannot choose. @throws BlixardError INVALID_ARGUMENT */
export function completeInnerSpec(values: VmSpecValues, field: string): VmSpecValues {
  const { runsIn, network } = values;
  if (runsIn === "") {
    if (values.borrowedVolumes.length === 0) return values;
    throw invalid(`${field}.borrowedVolumes`, "there is no VM to borrow them from", "Name it with `runs_in`.");
  }
  const conflicts = {
    volumes: values.volumes.length > 0,
    disks: values.disks.length > 0,
    programs: values.programs.length > 0,
    network: network.kind === "private" || network.kind === "bridge" || publishedPortsOf(network).length > 0,
    sysctls: values.sysctls.length > 0,
    extraHosts: values.extraHosts.length > 0,
    readyPort: values.readyPort !== 0,
    livePort: values.livePort !== 0,
    liveCommand: values.liveCommand !== "",
    rootDisk: values.rootDisk === "persistent",
    restartPolicy: values.restartPolicy === "always",
  };
  const [key] = Object.entries(conflicts).find(([, isGiven]) => isGiven) ?? [];
  if (key === undefined) return { ...values, rootDisk: "ephemeral", restartPolicy: "never", network: { kind: "none" } };
  const hint =
    key === "volumes"
      ? `Give the volume to VM ${runsIn}, and name it in \`borrowed_volumes\`.`
      : `Leave it out, or give it to VM ${runsIn}.`;
  throw invalid(`${field}.${key}`, `a program that runs once in VM ${runsIn} cannot have this for itself`, hint);
}

/** @throws BlixardError VM_STATE_CONFLICT unless the outer VM can start the program now */
export function requireOuterVm({ runsIn, borrowedVolumes }: VmSpecValues, outer: Vm | undefined): void {
  const refuse = (reason: string, hint: string): never => {
    throw new BlixardError("VM_STATE_CONFLICT", `VM ${runsIn}, in which it should run, ${reason}`, {
      field: "spec.runsIn",
      hint,
    });
  };
  if (outer === undefined) return refuse("does not exist", "`blixard vm list` shows the VMs.");
  const { intent, status } = outer;
  if (intent.desiredState !== "running" || status.state !== "running")
    refuse("does not run", `\`blixard explain ${runsIn}\` says why.`);
  if (status.acceptsPlans !== true)
    refuse("takes no further program", "It needs a container image, and must have booted after the last upgrade.");
  const mounted = [...intent.spec.disks, ...intent.spec.volumes.map(splitVolume)].filter(({ path }) => path);
  const missing = borrowedVolumes.map(splitVolume).find(({ name }) => !mounted.some((each) => each.name === name));
  if (missing !== undefined)
    refuse(`does not mount volume ${missing.name}`, `Give it the volume with a path, such as ${missing.name}:/data.`);
}

/** Only a whole guest can be halted, saved or moved. @throws BlixardError VM_STATE_CONFLICT */
export function refuseIfInner(verb: string, { name, spec: { runsIn } }: Pick<VmIntent, "name" | "spec">): void {
  if (runsIn === "") return;
  throw new BlixardError("VM_STATE_CONFLICT", `cannot ${verb} VM ${name}: it is a program in VM ${runsIn}`, {
    field: "vm",
    hint: `Let it end, or use VM ${runsIn} instead.`,
  });
}
