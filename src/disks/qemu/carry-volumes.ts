/**
 * Copies the folders that a container image declares with `VOLUME` from a VM's former root disk to its new one.
 *
 * The node never reads a file system that a guest has written, so a guest does the work: it boots the demo image with both
 * disks and without a network, and runs `images/demo/carry-volumes`. It ends before the VM's own guest starts, which
 * therefore has the same devices as ever. The VM's description changes afterwards, so a crash only repeats the copy.
 */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { runCommand } from "#process/run.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
import type { OfferingHost } from "#runtime/qemu/machine/launch-host.ts";
import { baseNode } from "#runtime/qemu/plan/base-node.ts";
import { planHostDevices } from "#runtime/qemu/plan/qemu-plan.ts";
import type { LaunchRequest } from "#runtime/runtime.ts";
import type { RootFiles, VolumeCarriage } from "./root-disk.ts";

/** The work grows with the data, and a request to the VM ends it. */
const TIMEOUT_MS = 6 * 3_600_000;
const KERNEL_OPTIONS = "console=ttyS0 quiet reboot=t panic=-1 cryptomgr.notests no_timer_check noreplace-smp";
const REPORT = /^blixard-carry-volumes: (done|failed|set aside):? ?(.*?)\r?$/gm;
const MAXIMUM_REPORT_LENGTH = 300;

/** No machine may have the disks. @throws BlixardError VOLUME_NOT_CARRIED, TOOL_MISSING; the signal's reason */
export async function carryVolumes(
  request: LaunchRequest,
  { former, next, returns }: VolumeCarriage,
  host: OfferingHost,
  signal: AbortSignal,
): Promise<void> {
  const { accelerator } = host.capabilities;
  const kernel = join(host.demoImageDir, "vmlinux");
  const initrd = join(host.demoImageDir, "initrd.cpio.gz");
  const qemu = host.confinement.confine(request.vmId, host.qemuPath, {
    reads: [kernel, initrd, ...[former, next].flatMap(({ base }) => [base.path, ...(base.layerPaths ?? [])])],
    writes: [former.overlayPath, next.overlayPath],
    devices: planHostDevices({ accelerator }),
  });
  const args = [
    ...["-machine", "q35", "-accel", accelerator, "-cpu", accelerator === "kvm" ? "host" : "qemu64"],
    ...["-m", `${request.spec.memoryBytes / 2 ** 20}M`, "-nodefaults", "-no-user-config", "-display", "none"],
    ...["-no-reboot", "-chardev", "stdio,id=serial,signal=off", "-serial", "chardev:serial"],
    ...["-kernel", kernel, "-initrd", initrd],
    ...["-append", `${KERNEL_OPTIONS} rdinit=/bin/carry-volumes${returns ? " returns=yes" : ""}`],
    ...diskArguments("former", former),
    ...diskArguments("next", next),
    ...["-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"],
  ];
  const result = await runCommand({ ...qemu, args, timeoutMs: TIMEOUT_MS, signal });
  const reports = [...result.stdout.matchAll(REPORT)].map(([, kind, text = ""]) => ({
    kind,
    text: text.slice(0, MAXIMUM_REPORT_LENGTH),
  }));
  const last = reports.at(-1);
  if (last?.kind !== "done") {
    const why = last?.kind === "failed" ? last.text : messageOf("QEMU", result);
    throw hostFailureOf("QEMU", result) ?? notCarried(request, why);
  }
  for (const { text } of reports.slice(0, -1)) {
    const message = `the new image does not declare the volume ${text}, so its files are in /.blixard/former-volumes`;
    host.telemetry.logger.warn(message, vmAttributes(request));
  }
}

/** The former disk is writable too, because its journal may have the last writes of a guest that was killed. */
function diskArguments(name: string, { overlayPath, base }: RootFiles): readonly string[] {
  const backing = baseNode(base, base.path);
  const node = { driver: "qcow2", "node-name": name, file: { driver: "file", filename: overlayPath }, backing };
  return ["-blockdev", JSON.stringify(node), "-device", `virtio-blk-pci,drive=${name},werror=report`];
}

function notCarried({ vmName }: LaunchRequest, why: string): BlixardError {
  const message = `the folders that the image declares with VOLUME cannot be copied to the new root disk: ${why}`;
  return new BlixardError("VOLUME_NOT_CARRIED", message, {
    hint: `The former root disk keeps them. If they do not fit, run \`blixard vm update ${vmName} --disk-size SIZE\`, and restart the VM.`,
  });
}
