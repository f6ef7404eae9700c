/**
 * A guest that behaves like a cloud image, but starts within seconds: the demo image with Debian's sshd and QEMU guest
 * agent, and a script instead of cloud-init that mounts the disk with the label `cidata` and applies its settings.
 * `test/images/` uses the real cloud-init.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { gzipSync } from "node:zlib";
import { type CpioEntry, createCpioArchive } from "../../guest/kernel/cpio.ts";
import { collectModules } from "../../guest/kernel/kernel-modules.ts";
import { downloadPackages } from "../../scripts/setup/apt-download.mjs";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { demoImage } from "./demo-image.ts";
import type { TestNode } from "./test-node.ts";

const PACKAGES = ["openssh-server", "openssh-sftp-server", "qemu-guest-agent"];
const PROGRAMS = ["usr/sbin/sshd", "usr/lib/openssh/sftp-server", "usr/sbin/qemu-ga"];

/** Replaces the agent of the demo image. */
const FIRST_BOOT = String.raw`#!/bin/sh
[ "$1" = serve ] || exit 0
for module in cdrom isofs; do insmod "/lib/$module.ko"; done
mkdir -p /seed /dev/pts /home/ada/.ssh
mount -t devpts devpts /dev/pts
for disk in /dev/vd?; do mount -t iso9660 -o ro "$disk" /seed 2>/dev/null && break; done
sed -n 's/^ *"\(ssh-[^"]*\)",*$/\1/p' /seed/meta-data >/home/ada/.ssh/authorized_keys
sed -n 's/.*"local-hostname": "\([^"]*\)".*/\1/p' /seed/meta-data >/proc/sys/kernel/hostname
chown -R 1000:1000 /home/ada
chmod 600 /etc/ssh/ssh_host_ed25519_key
sh /seed/user-data
sh /seed/vendor-data
mkdir -p /var/lib/cloud/instance
touch /var/lib/cloud/instance/boot-finished
`;

const ACCOUNTS = [
  "root:x:0:0::/root:/bin/sh",
  "sshd:x:100:65534::/run/sshd:/bin/false",
  "ada:x:1000:1000::/home/ada:/bin/sh",
];

export interface SshKey {
  /** Path of the private key; the public one is beside it. */
  readonly path: string;
}

export function makeSshKey(folder: string, name: string): SshKey {
  const path = join(folder, name);
  run("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-C", name, "-f", path]);
  return { path };
}

/** Imports the guest as an image. Its user is ada. */
export async function importSshGuest(node: TestNode, name = "cloud"): Promise<void> {
  const demo = await demoImage();
  const initrdPath = join(node.directory, "cloud-initrd.gz");
  // The kernel unpacks one archive after the other, and later files replace earlier ones.
  const layer = gzipSync(createCpioArchive(await listEntries(node.directory)), { level: 1 });
  writeFileSync(initrdPath, Buffer.concat([readFileSync(demo.initrdPath), layer]));
  const files = ["--kernel", demo.kernelPath, "--initrd", initrdPath];
  await node.json(["image", "import", name, ...files, "--cmdline", demo.commandLine]);
}

async function listEntries(folder: string): Promise<CpioEntry[]> {
  const cacheDir = findCacheDir(process.env);
  const hostKey = makeSshKey(folder, "ssh_host_ed25519_key").path;
  const text = (path: string, content: string): CpioEntry => ({
    kind: "file",
    path,
    content: Buffer.from(content),
    executable: false,
  });
  const server = await findPrograms(cacheDir);
  const modules = collectModules(join(cacheDir, "kernel", "modules"), ["isofs"], ["busybox", "xz"]);
  return [
    { kind: "file", path: "bin/blixard-agent", content: Buffer.from(FIRST_BOOT), executable: true },
    text("etc/passwd", `${ACCOUNTS.join("\n")}\n`),
    text("etc/group", "root:x:0:\nada:x:1000:\n"),
    text("etc/ssh/sshd_config", "UsePAM no\nSubsystem sftp /usr/lib/openssh/sftp-server\n"),
    text("etc/ssh/ssh_host_ed25519_key", readFileSync(hostKey, "utf8")),
    text("etc/ssh/ssh_host_ed25519_key.pub", readFileSync(`${hostKey}.pub`, "utf8")),
    ...modules.map(({ name, content }): CpioEntry => ({
      kind: "file",
      path: `lib/${name}.ko`,
      content,
      executable: false,
    })),
    ...server.map((path): CpioEntry => ({
      kind: "file",
      path: relative(programFolder(cacheDir), path),
      content: readFileSync(path),
      executable: true,
    })),
  ];
}

function programFolder(cacheDir: string): string {
  return join(cacheDir, "guest-programs");
}

/** Unpacks Debian's programs and their libraries into the cache. The test runner calls it while it has a network. */
export async function downloadSshGuest(): Promise<void> {
  const folder = programFolder(findCacheDir(process.env));
  if (existsSync(folder)) return;
  const partial = `${folder}.${process.pid}`;
  try {
    const packages = await downloadPackages({
      roots: PACKAGES,
      isWanted: (name) => /^lib(?!pam-)|^zlib1g$/.test(name),
      downloadDir: join(partial, "downloads"),
      listsDir: join(partial, "apt"),
      say: () => undefined,
    });
    mkdirSync(join(partial, "root"));
    for (const file of packages) run("dpkg-deb", ["--extract", file, join(partial, "root")]);
    if (!existsSync(folder)) renameSync(join(partial, "root"), folder);
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
}

/** The programs and the libraries that they need. */
async function findPrograms(cacheDir: string): Promise<string[]> {
  await downloadSshGuest();
  const folder = programFolder(cacheDir);
  const programs = PROGRAMS.map((program) => join(folder, program));
  const loader = join(folder, "lib64/ld-linux-x86-64.so.2");
  const libraries = ["lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu"].map((path) => join(folder, path)).join(":");
  const needed = programs.flatMap((program) =>
    run(loader, ["--library-path", libraries, "--list", program])
      .matchAll(/(?:=> )?(\/\S+) \(0x/g)
      .toArray(),
  );
  return [...new Set([...programs, loader, ...needed.flatMap(([, path]) => path ?? [])])];
}

function run(command: string, args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: "utf8" });
  if (status === 0) return stdout;
  throw new Error(`${command} ${args.join(" ")}: ${error?.message ?? stderr}`);
}
