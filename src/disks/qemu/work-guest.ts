/**
 * The node never reads a file system that a guest or a user has written, so a short-lived guest does such work. It boots
 * the node's runtime with some disks and without a network, and carries out steps: see `guest/boot/work-guest`.
 */
import { gzipSync } from "node:zlib";
import { runCommand } from "#process/run.ts";
import { hostFailureOf, messageOf } from "#process/tool-failure.ts";
import { encodeSteps, type Step } from "#runtime/guest/root-steps.ts";
import type { OfferingHost } from "#runtime/qemu/machine/launch-host.ts";
import { planHostDevices } from "#runtime/qemu/plan/qemu-plan.ts";

export interface GuestWork {
  /** It is confined like the guest of this VM. */
  readonly vmId: string;
  readonly steps: readonly Step[];
  readonly memoryBytes: number;
  /** These block nodes of QEMU become /dev/vda, /dev/vdb and so on. */
  readonly disks: readonly object[];
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  refuse(why: string): Error;
}

/** The work grows with the data, and a request to the VM ends it. */
const TIMEOUT_MS = 6 * 3_600_000;
const REPORT = /^blixard-work: (done|failed|note):? ?(.*?)\r?$/gm;
const MAXIMUM_REPORT_LENGTH = 300;

/** Resolves with the notes of the steps. @throws the result of `refuse`; BlixardError TOOL_MISSING; the signal's reason */
export async function runWorkGuest(
  work: GuestWork,
  host: OfferingHost,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { accelerator } = host.capabilities;
  const { kernelPath: kernel, initrdPath: initrd, kernelOptions } = await host.installed.provide();
  const qemu = host.confinement.confine(work.vmId, host.qemuPath, {
    reads: [kernel, initrd, ...work.reads],
    writes: work.writes,
    devices: planHostDevices({ accelerator }),
  });
  const args = [
    ...["-machine", "q35", "-accel", accelerator, "-cpu", accelerator === "kvm" ? "host" : "qemu64"],
    ...["-m", `${work.memoryBytes / 2 ** 20}M`, "-nodefaults", "-no-user-config", "-display", "none"],
    ...["-no-reboot", "-chardev", "stdio,id=serial,signal=off", "-serial", "chardev:serial"],
    ...["-kernel", kernel, "-initrd", initrd],
    ...["-append", [kernelOptions, "rdinit=/bin/work-guest"].join(" ")],
    ...["-fw_cfg", `name=opt/org.blixard/steps,string=${gzipSync(encodeSteps(work.steps)).toString("base64")}`],
    ...work.disks.flatMap((node, index) => [
      ...["-blockdev", JSON.stringify({ ...node, "node-name": `disk${index}` })],
      ...["-device", `virtio-blk-pci,drive=disk${index},werror=report`],
    ]),
    ...["-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"],
  ];
  const result = await runCommand({ ...qemu, args, timeoutMs: TIMEOUT_MS, signal });
  const reports = [...result.stdout.matchAll(REPORT)].map(([, kind, text = ""]) => ({
    kind,
    text: text.slice(0, MAXIMUM_REPORT_LENGTH),
  }));
  const last = reports.at(-1);
  if (last?.kind === "done") return reports.slice(0, -1).map(({ text }) => text);
  throw hostFailureOf("QEMU", result) ?? work.refuse(last?.kind === "failed" ? last.text : messageOf("QEMU", result));
}
