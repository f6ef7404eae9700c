// Builds the demo image: a guest that boots in about two seconds, reports that it is ready, and runs commands.
//
//   node guest/kernel/build.ts --out DIR
//
// It needs neither root nor a network: kernel, modules and busybox are in the cache that the setup has filled, the agent
// is built already, and the rest are shell scripts in guest/boot and images/demo. Equal inputs result in equal bytes.

import { hash } from "node:crypto";
import { existsSync, readFileSync, statSync } from "node:fs";
import { constants, copyFile, mkdir, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { parseArgs, promisify } from "node:util";
import { gzip } from "node:zlib";
import { findCacheDir, toolFolders } from "../../scripts/setup/cache-dir.mjs";
import { findExecutable, splitPath } from "../../scripts/setup/host.mjs";
import { MINIMUM_MEMORY, WITH_PROGRAMS } from "../../src/model/image/image.ts";
import { agentHooksScript } from "../../src/runtime/qemu/seed/agent-hooks.ts";
import { agentProgram } from "../../src/runtime/qemu/seed/agent-program.ts";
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
const DEMO_COMMAND_LINE = "console=ttyS0 quiet reboot=t panic=-1 cryptomgr.notests no_timer_check noreplace-smp";

/** The kernel is loaded at 16 MiB, and the initrd must fit above it. The rest is for the SSH server. */
const OTHER_MEMORY_BYTES = (16 + 8) * 2 ** 20;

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

const BOOT_DIR = join(import.meta.dirname, "../boot");

const GUEST_FILES = [
  { source: "init", path: "init" },
  { source: "ask-for-address", path: "bin/ask-for-address" },
  { source: "carry-volumes", path: "bin/carry-volumes" },
  { source: "unpack-volume", path: "bin/unpack-volume" },
  { source: "work-guest", path: "bin/work-guest" },
  { source: "container", path: "bin/container" },
  { source: "disks", path: "bin/blixard-disks" },
  { source: "enter-container", path: "bin/enter-container" },
  { source: "files", path: "bin/files" },
  { source: "mounts", path: "bin/mounts" },
  { source: "own-name", path: "bin/own-name" },
  { source: "programs", path: "bin/programs" },
  { source: "roots", path: "bin/roots" },
  { source: "ssh-session", path: "bin/ssh-session" },
  { source: "supervision", path: "bin/supervision" },
  { source: "telemetry", path: "bin/telemetry" },
  { source: "../../images/demo/workloads", path: "bin/workloads" },
  { source: "../../images/demo/index.cgi", path: "www/cgi-bin/index.cgi" },
  { source: "udhcpc-script", path: "bin/udhcpc-script" },
  { source: "power-button", path: "etc/acpi/PWRF/00000080" },
];

/** The ssh server with its libraries, and how to run them from any directory. */
const SSH_FILES = [
  "usr/sbin/dropbear",
  "usr/bin/dropbearkey",
  "usr/lib/openssh/sftp-server",
  "lib64/ld-linux-x86-64.so.2",
  ...["libc.so.6", "libcrypt.so.1", "libgmp.so.10", "libtomcrypt.so.1", "libtommath.so.1", "libz.so.1"].map(
    (name) => `lib/x86_64-linux-gnu/${name}`,
  ),
];
const RUN_SSH_FILE = `#!/run/blixard/busybox sh
folder=/run/blixard/ssh
program=$1
shift
exec $folder/ld-linux-x86-64.so.2 --library-path $folder $folder/$program "$@"
`;
const ACCOUNTS = ["root", "container"].map((name) => `${name}::0:0::/root:/bin/ssh-session\n`).join("");

export interface DemoImage {
  kernelPath: string;
  initrdPath: string;
  commandLinePath: string;
  commandLine: string;
}

export interface DemoImageOptions {
  cacheDir: string;
  outDir: string;
}

/** Writes `vmlinux`, `initrd.cpio.gz`, their checksums and `cmdline` into `outDir`, which is created if it is missing. */
export async function buildDemoImage({ cacheDir, outDir }: DemoImageOptions): Promise<DemoImage> {
  await mkdir(outDir, { recursive: true });
  const files = {
    kernelPath: join(outDir, "vmlinux"),
    initrdPath: join(outDir, "initrd.cpio.gz"),
    commandLinePath: join(outDir, "cmdline"),
  };
  await copyFile(join(cacheDir, "kernel", "vmlinux"), files.kernelPath, constants.COPYFILE_FICLONE);
  const compress = promisify<Buffer, Buffer>(gzip);
  const ssh = await compress(createCpioArchive(listSshEntries(join(cacheDir, "guest"))));
  // The kernel unpacks one archive after the other. The SSH server stays compressed until the guest needs it.
  const kept = createCpioArchive([{ kind: "file", path: "ssh.cpio.gz", content: ssh, executable: false }]);
  await writeFile(files.initrdPath, Buffer.concat([kept, await compress(createCpioArchive(listEntries(cacheDir)))]));
  // With these, the import of a container image finds out whether it must send the files, without reading them.
  const sums = [files.kernelPath, files.initrdPath].map((path) => hash("sha256", readFileSync(path)));
  await writeFile(join(outDir, "sha256"), `${sums.join(" ")}\n`);
  const neededBytes = OTHER_MEMORY_BYTES + statSync(files.kernelPath).size + statSync(files.initrdPath).size;
  const commandLine = [
    DEMO_COMMAND_LINE,
    WITH_PROGRAMS,
    ...(mayNeedTracing(cacheDir) ? [] : [`initcall_blacklist=${TRACING_SETUP.join()}`]),
    `${MINIMUM_MEMORY}=${Math.ceil(neededBytes / 2 ** 24) * 16}M`,
  ].join(" ");
  await writeFile(files.commandLinePath, `${commandLine}\n`);
  return { ...files, commandLine };
}

/** Kernels with runtime verification, such as Ubuntu's, use tracefs while they boot. So may a kernel of your own. */
function mayNeedTracing(cacheDir: string): boolean {
  const config = join(cacheDir, "root", "boot", `config-${readKernelRelease(cacheDir)}`);
  return !existsSync(config) || /^CONFIG_RV=y$/m.test(readFileSync(config, "utf8"));
}

function readKernelRelease(cacheDir: string): string {
  return readFileSync(join(cacheDir, "kernel", "version"), "utf8").trim();
}

function listEntries(cacheDir: string): CpioEntry[] {
  const busybox = findBusybox(cacheDir);
  const release = readKernelRelease(cacheDir);
  const modules = collectModules(join(cacheDir, "kernel", "modules"), MODULES, busybox);
  const modulesDir = `lib/modules/${release}`;
  return [
    ...["dev", "proc", "root", "run", "sys", "tmp"].map((path): CpioEntry => ({ kind: "folder", path })),
    { kind: "device", path: "dev/console", major: 5, minor: 1 },
    { kind: "file", path: "bin/busybox", content: readFileSync(busybox), executable: true },
    { kind: "link", path: "bin/sh", target: "busybox" },
    { kind: "file", path: "etc/passwd", content: Buffer.from(ACCOUNTS), executable: false },
    { kind: "file", path: "etc/hosts", content: Buffer.from("127.0.0.1 localhost\n"), executable: false },
    { kind: "file", path: "etc/shells", content: Buffer.from("/bin/ssh-session\n"), executable: false },
    {
      kind: "file",
      path: "run/agent/hooks",
      content: Buffer.from(readFileSync(join(BOOT_DIR, "hooks"), "utf8") + agentHooksScript),
      executable: true,
    },
    { kind: "file", path: "bin/blixard-agent", content: Buffer.from(agentProgram, "base64"), executable: true },
    ...GUEST_FILES.map(({ source, path }): CpioEntry => ({
      kind: "file",
      path,
      content: readFileSync(join(BOOT_DIR, source)),
      executable: true,
    })),
    ...modules.map(({ name, content }): CpioEntry => ({
      kind: "file",
      path: `${modulesDir}/${name}.ko`,
      content,
      executable: false,
    })),
    {
      kind: "file",
      path: `${modulesDir}/modules.dep`,
      content: Buffer.from(formatModulesDep(modules)),
      executable: false,
    },
  ];
}

function listSshEntries(packagesDir: string): CpioEntry[] {
  const files = SSH_FILES.map((path): CpioEntry => {
    // Debian moves libraries from /lib to /usr/lib.
    const source = [path, `usr/${path}`].map((each) => join(packagesDir, each)).find(existsSync);
    if (source === undefined) throw new Error(`no ${path} in ${packagesDir}; run \`npm run setup\` first`);
    return { kind: "file", path: basename(path), content: readFileSync(source), executable: true };
  });
  return [{ kind: "file", path: "run", content: Buffer.from(RUN_SSH_FILE), executable: true }, ...files];
}

function findBusybox(cacheDir: string): string {
  const folders = [...toolFolders(cacheDir), ...splitPath(process.env["PATH"] ?? "")];
  const busybox = findExecutable("busybox", folders);
  if (busybox === undefined) throw new Error(`no busybox in ${cacheDir} or on PATH; run \`npm run setup\` first`);
  return busybox;
}

async function main(): Promise<void> {
  const { values } = parseArgs({ options: { out: { type: "string" }, cache: { type: "string" } } });
  if (values.out === undefined) {
    process.stderr.write("usage: node guest/kernel/build.ts --out DIR [--cache DIR]\n");
    process.exitCode = 2;
    return;
  }
  const image = await buildDemoImage({ cacheDir: values.cache ?? findCacheDir(process.env), outDir: values.out });
  process.stdout.write(`${image.kernelPath}\n${image.initrdPath}\n${image.commandLinePath}\n`);
}

if (import.meta.main) await main();
