// Writes the files of a kernel for guests, as src/runtime/qemu/host/installed-runtime.ts reads them. The setup packs the
// kernel of the installation, and `blixard node update-kernel` a newer one.

import { hash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { KernelDescription } from "#runtime/qemu/host/installed-runtime.ts";
import { type CpioEntry, createCpioArchive } from "./cpio.ts";
import { collectModules, formatModulesDep } from "./kernel-modules.ts";

/** These functions of the kernel prepare tracefs, for which the guest has no tools. They take an eighth of the boot. */
const TRACING_SETUP = [
  "ftrace_check_for_weak_functions",
  "trace_eval_init",
  "tracer_init_tracefs",
  "init_blk_tracer",
  "init_kprobe_trace",
  "init_uprobe_trace",
];

/**
 * The fastest kernel command line: without self-tests of the crypto code, and without the check of a timer that always
 * works in a virtual machine. With `noreplace-smp`, the kernel does not rewrite every lock for a single processor, which
 * takes a sixth of the boot without KVM. `panic=-1` and `reboot=t` end the machine immediately after a panic. On a
 * `microvm`, the host adds `tsc_early_khz`.
 */
const OPTIONS = "console=ttyS0 quiet reboot=t panic=-1 cryptomgr.notests no_timer_check noreplace-smp";

/** Loaded by init if the machine has the device. Their dependencies are included. */
const MODULES = [
  "button",
  "evdev",
  "pvpanic_pci",
  "qemu_fw_cfg",
  "virtio_balloon",
  "virtio_blk",
  "virtio_console",
  "virtio_mmio",
  "virtio_net",
  "virtio_pci",
  "virtio_rng",
  // For volumes; see disks.
  "sd_mod",
  "virtio_scsi",
  // For the roots of further programs; see roots.
  "overlay",
];

export interface UnpackedKernel {
  /** It has `root/` with the files of Debian's package, and `kernel/` as scripts/setup/guest-kernel.mjs lays it out. */
  readonly folder: string;
  /** This command decompresses xz. */
  readonly xz: readonly [string, ...string[]];
}

/** Writes `vmlinux`, `modules.cpio.gz` and `kernel.json`. */
export async function packKernel({ folder, xz }: UnpackedKernel, outDir: string): Promise<KernelDescription> {
  const release = readFileSync(join(folder, "kernel", "version"), "utf8").trim();
  const vmlinux = readFileSync(join(folder, "kernel", "vmlinux"));
  const modules = collectModules(join(folder, "kernel", "modules"), MODULES, xz);
  const files = [
    ...modules.map(({ name, content }) => ({ name: `${name}.ko`, content })),
    { name: "modules.dep", content: Buffer.from(formatModulesDep(modules)) },
  ];
  const entries = files.map(({ name, content }): CpioEntry => ({
    kind: "file",
    path: `lib/modules/${release}/${name}`,
    content,
    executable: false,
  }));
  const archive = gzipSync(createCpioArchive(entries));
  const skipsTracing = !mayNeedTracing(join(folder, "root", "boot", `config-${release}`));
  const description = {
    version: versionOf(release, vmlinux),
    options: skipsTracing ? `${OPTIONS} initcall_blacklist=${TRACING_SETUP.join()}` : OPTIONS,
    drivers: MODULES,
    vmlinuxSha256: hash("sha256", vmlinux),
    modulesSha256: hash("sha256", archive),
  };
  await writeFile(join(outDir, "vmlinux"), vmlinux);
  await writeFile(join(outDir, "modules.cpio.gz"), archive);
  await writeFile(join(outDir, "kernel.json"), `${JSON.stringify(description, undefined, 2)}\n`);
  return description;
}

/** Debian's advisories name the version of the package, which can change without the release. The kernel's banner has it. */
export function versionOf(release: string, vmlinux: Buffer): string {
  const start = vmlinux.indexOf(`Linux version ${release} `);
  const banner = start < 0 ? "" : vmlinux.toString("latin1", start, vmlinux.indexOf("\n", start));
  const packageVersion = / Debian (\d[\w.+~-]*) \([\d-]+\)$/.exec(banner)?.[1];
  return packageVersion === undefined ? release : `${release} (Debian ${packageVersion})`;
}

/** Kernels with runtime verification, such as Ubuntu's, use tracefs while they boot. So may a kernel of your own. */
function mayNeedTracing(configPath: string): boolean {
  return !existsSync(configPath) || /^CONFIG_RV=y$/m.test(readFileSync(configPath, "utf8"));
}
