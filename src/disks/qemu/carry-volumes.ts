/**
 * Copies the folders that a container image declares with `VOLUME` from a VM's former root disk to its new one.
 *
 * A guest does the work (`work-guest.ts`). It ends before the VM's own guest starts, which therefore has the same devices
 * as ever. The VM's description changes afterwards, so a crash only repeats the copy.
 *
 * A disk for each folder would need a size that nobody has given, and VMs that exist have their data on the root disk
 * anyway. The price is the time and the room for the copy.
 */
import { BlixardError } from "#base/errors.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { planCarriage } from "#runtime/guest/plan-work.ts";
import type { OfferingHost } from "#runtime/qemu/machine/launch-host.ts";
import { baseNode } from "#runtime/qemu/plan/base-node.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import type { RootFiles, VolumeCarriage } from "./root-disk.ts";
import { runWorkGuest } from "./work-guest.ts";

/** No machine may have the disks. @throws BlixardError VOLUME_NOT_CARRIED, TOOL_MISSING; the signal's reason */
export async function carryVolumes(
  request: LaunchRequest,
  { former, next, returns }: VolumeCarriage,
  host: OfferingHost,
  signal: AbortSignal,
): Promise<void> {
  const main = request.image.programImages?.get("") ?? request.image;
  const work = {
    vmId: request.vmId,
    steps: planCarriage({ former: former.volumes, next: next.volumes, main: main.config?.volumes ?? [], returns }),
    memoryBytes: request.spec.memoryBytes,
    disks: [former, next].map(nodeOf),
    reads: [former, next].flatMap(({ base }) => [base.path, ...(base.layerPaths ?? [])]),
    writes: [former.overlayPath, next.overlayPath],
    refuse: (why: string) => notCarried(request, why),
  };
  for (const text of await runWorkGuest(work, host, signal)) {
    const message = `the new image does not declare the volume ${text}, so its files are in /.blixard/former-volumes`;
    host.telemetry.logger.warn(message, vmAttributes(request));
  }
}

/** The former disk is writable too, because its journal may have the last writes of a guest that was killed. */
function nodeOf({ overlayPath, base }: RootFiles): object {
  return { driver: "qcow2", file: { driver: "file", filename: overlayPath }, backing: baseNode(base, base.path) };
}

function notCarried({ vmName }: LaunchRequest, why: string): BlixardError {
  const message = `the folders that the image declares with VOLUME cannot be copied to the new root disk: ${why}`;
  return new BlixardError("VOLUME_NOT_CARRIED", message, {
    hint: `The former root disk keeps them. If they do not fit, run \`blixard vm update ${vmName} --disk-size SIZE\`, and restart the VM.`,
  });
}
