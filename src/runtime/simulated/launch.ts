/** Launches a simulated guest, as in `qemu/launch/launch.ts`. */
import { BlixardError } from "#base/errors.ts";
import { mayStartElsewhere } from "#disks/rules/disk-copy.ts";
import type { LaunchRequest } from "../runtime.ts";
import { Guest } from "./guest.ts";
import { fingerprintsOf } from "#disks/memory/host-files.ts";
import type { Daemon } from "./daemon.ts";
import { type Host, requireUsable } from "./host-state.ts";
import { forgetSuspension, makeDisks, planDisks } from "#disks/memory/vm-disks.ts";

export async function launchGuest(daemon: Daemon, request: LaunchRequest, signal: AbortSignal): Promise<Guest> {
  const { host } = daemon;
  const { vmId, vmName, arriving } = request;
  const before = host.files.vms.get(vmId);
  if (before?.isRestoring === true && before.description === undefined) {
    throw new BlixardError("DISK_MISSING", `VM ${vmName} was not restored completely`);
  }
  if (request.forgetsMemory && arriving === undefined) await forgetSuspension(daemon, before);
  const earlier = planDisks(request)
    .map(({ name }) => name)
    .filter((name) => before?.files.has(`${name}.arriving`) !== true);
  await makeDisks(daemon, request, signal);
  await daemon.wait("call", signal);
  const earlierExit = host.exits.get(vmId);
  const guest = spawn(host, request, earlier);
  try {
    await daemon.wait("launch", signal);
    if (host.happens("launch_fails")) throw new BlixardError("HYPERVISOR_FAILED", "the hypervisor did not start");
    if (arriving === undefined) await beginGuest(daemon, guest);
    guest.refuseWhenGone();
  } catch (error) {
    guest.end("start_failed");
    if (earlierExit === undefined) host.exits.delete(vmId);
    else host.exits.set(vmId, earlierExit);
    throw error;
  }
  host.exits.delete(vmId);
  return guest;
}

/** The next daemon does this if a crash came between the start of the hypervisor and that of its guest. */
export async function beginGuest(daemon: Daemon, guest: Guest): Promise<void> {
  if (!guest.hasEnded) await forgetSuspension(daemon, daemon.host.files.vms.get(guest.vmId));
  if (!guest.hasEnded) guest.begin();
}

/** @param earlier names the disks, without volumes that were staged on both hosts */
function spawn(host: Host, request: LaunchRequest, earlier: readonly string[]): Guest {
  const { vmId, vmName, spec, arriving, copy } = request;
  const directory = host.files.directoryOf(vmId);
  const isResumed = arriving === undefined && directory.isSuspended === true;
  if (isResumed && host.refusesMemory?.(vmId) === true) {
    throw new BlixardError("SAVED_STATE_UNUSABLE", `VM ${vmName} was suspended on another machine`);
  }
  if (mayStartElsewhere(spec) && host.deadline.isPast()) {
    throw new BlixardError("LEASE_LOST", `${vmName} may run on another node: this one has lost its lease`, {
      hint: "It starts when the node can reach the cluster again.",
    });
  }
  const guest = new Guest(host, request, arriving === undefined ? (isResumed ? "resume" : "boot") : "arrival");
  for (const { sizeBytes, ...disk } of planDisks(request)) {
    const file = requireUsable(directory.files.get(disk.name), disk.name);
    file.sizeBytes = Math.max(file.sizeBytes, sizeBytes);
    guest.openDisks.set(disk.name, { ...disk, file, content: file.content });
  }
  if (copy !== undefined) {
    const isSame = [...fingerprintsOf(directory, earlier)].every(([name, now]) => copy.fingerprints.get(name) === now);
    guest.mirror = { epoch: copy.epoch, isComplete: true, start: isSame ? "same_disks" : "other_disks" };
  }
  host.guests.set(vmId, guest);
  return guest;
}
