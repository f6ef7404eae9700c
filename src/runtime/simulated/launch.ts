/** Launches a simulated guest, as in `qemu/launch/launch.ts`. */
import { BlixardError } from "#base/errors.ts";
import type { LaunchRequest } from "../runtime.ts";
import { Guest } from "./guest.ts";
import type { Daemon } from "./daemon.ts";
import { type Host, requireUsable } from "./host-state.ts";
import { forgetSuspension, makeDisks, planDisks } from "#disks/memory/vm-disks.ts";
import { createSenderFiles } from "#disks/memory/sender-ports.ts";
import { checkBaseline, claimCopyAtRest, startWithCopy } from "#disks/protocol/sender-state.ts";
import { createMachine, type SimulatedMachine } from "./machine.ts";
import { adoptVolumes } from "#disks/memory/volumes.ts";

export async function launchGuest(
  daemon: Daemon,
  request: LaunchRequest,
  signal: AbortSignal,
): Promise<SimulatedMachine> {
  const { host } = daemon;
  const { vmId, vmName, instanceId, arriving } = request;
  const before = host.files.vms.get(vmId);
  if (before?.isRestoring === true && before.description === undefined) {
    throw new BlixardError("DISK_MISSING", `VM ${vmName} was not restored completely`);
  }
  if (request.forgetsMemory && arriving === undefined) await forgetSuspension(daemon, before);
  const files = createSenderFiles(daemon, vmId);
  await checkBaseline(files);
  const copy = request.copy && (await claimCopyAtRest(files, request.copy, () => adoptVolumes(daemon, request)));
  await makeDisks(daemon, request, signal);
  if (copy !== undefined) await startWithCopy(files, instanceId, copy, planDisks(request));
  await daemon.wait("call", signal);
  const earlierExit = host.exits.get(vmId);
  const guest = spawn(host, request);
  const machine = createMachine(daemon, guest);
  try {
    await daemon.wait("launch", signal);
    if (host.happens("launch_fails")) throw new BlixardError("HYPERVISOR_FAILED", "the hypervisor did not start");
    if (arriving === undefined) await machine.begin();
    guest.refuseWhenGone();
  } catch (error) {
    guest.end("start_failed");
    if (earlierExit === undefined) host.exits.delete(vmId);
    else host.exits.set(vmId, earlierExit);
    throw error;
  }
  host.exits.delete(vmId);
  return machine;
}

function spawn(host: Host, request: LaunchRequest): Guest {
  const { vmId, vmName, arriving } = request;
  const directory = host.files.directoryOf(vmId);
  const isResumed = arriving === undefined && directory.isSuspended === true;
  if (isResumed && host.refusesMemory?.(vmId) === true) {
    throw new BlixardError("SAVED_STATE_UNUSABLE", `VM ${vmName} was suspended on another machine`);
  }
  if (host.guardian.firstLeaseOf(request) === "node" && host.guardian.fence.hasEnded()) {
    throw new BlixardError("LEASE_LOST", `${vmName} may run on another node: this one has lost its lease`, {
      hint: "It starts when the node can reach the cluster again.",
    });
  }
  const guest = new Guest(host, request, arriving === undefined ? (isResumed ? "resume" : "boot") : "arrival");
  for (const { sizeBytes, ...disk } of planDisks(request)) {
    const file = requireUsable(directory.files.get(disk.name), disk.name);
    file.sizeBytes = Math.max(file.sizeBytes, sizeBytes);
    guest.openDisks.set(disk.name, { ...disk, file, content: file.data.content });
  }
  host.guests.set(vmId, guest);
  host.guardian.fence.add(request.instanceId, guest.firstLease, (freeze) => guest.followFreeze(freeze));
  host.guardian.askWitnesses();
  return guest;
}
