// Builds what a node gives containers: Debian's kernel with its modules, and the runtime.
//
//   node guest/kernel/build.ts --out DIR
//
// It needs neither root nor a network: kernel, modules and busybox are in the cache that the setup has filled, the agent
// is built already, and the rest are the shell scripts in guest/boot. Equal inputs result in equal bytes.

import { hash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { parseArgs, promisify } from "node:util";
import { gzip } from "node:zlib";
import { findCacheDir, toolFolders } from "../../scripts/setup/cache-dir.mjs";
import { findExecutable, splitPath } from "../../scripts/setup/host.mjs";
import { version } from "../../src/cli/version.ts";
import type { RuntimeDescription } from "../../src/runtime/qemu/host/installed-runtime.ts";
import { agentHooksScript } from "../../src/runtime/qemu/seed/agent-hooks.ts";
import { agentProgram } from "../../src/runtime/qemu/seed/agent-program.ts";
import { type CpioEntry, createCpioArchive } from "./cpio.ts";
import { packKernel } from "./pack-kernel.ts";

const BOOT_DIR = join(import.meta.dirname, "../boot");

const GUEST_FILES = [
  { source: "init", path: "init" },
  { source: "ask-for-address", path: "bin/ask-for-address" },
  { source: "work-guest", path: "bin/work-guest" },
  { source: "disks", path: "bin/blixard-disks" },
  { source: "mounts", path: "bin/mounts" },
  { source: "ssh-session", path: "bin/ssh-session" },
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

export interface RuntimeOptions {
  readonly cacheDir: string;
  readonly outDir: string;
}

/** Writes the files that src/runtime/qemu/host/installed-runtime.ts reads. It creates `outDir` if that is missing. */
export async function buildRuntime({ cacheDir, outDir }: RuntimeOptions): Promise<void> {
  await mkdir(outDir, { recursive: true });
  await packKernel({ folder: cacheDir, xz: [findBusybox(cacheDir), "xz"] }, outDir);
  const compress = promisify<Buffer, Buffer>(gzip);
  const ssh = await compress(createCpioArchive(listSshEntries(join(cacheDir, "guest"))));
  // The kernel unpacks one archive after the other. The SSH server stays compressed until the guest needs it.
  const kept = createCpioArchive([{ kind: "file", path: "ssh.cpio.gz", content: ssh, executable: false }]);
  const archive = Buffer.concat([kept, await compress(createCpioArchive(listEntries(cacheDir)))]);
  const description: RuntimeDescription = { release: version, sha256: hash("sha256", archive) };
  await writeFile(join(outDir, "runtime.cpio.gz"), archive);
  await writeFile(join(outDir, "runtime.json"), `${JSON.stringify(description, undefined, 2)}\n`);
}

function listEntries(cacheDir: string): CpioEntry[] {
  const busybox = findBusybox(cacheDir);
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
  await buildRuntime({ cacheDir: values.cache ?? findCacheDir(process.env), outDir: values.out });
}

if (import.meta.main) await main();
