/**
 * Builds Debian images from packages, and uses them through SSH. Needs many minutes without KVM.
 */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { makeSshKey } from "#test/support/ssh-guest.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { buildDebianImage, type DebianImage } from "./debian-image.ts";
import { writeUefiSystem } from "./uefi-system.ts";
import { writeWholeDisk } from "./whole-disk.ts";

const BOOT_TIMEOUT_MS = 20 * 60_000;
const TIMEOUT_MS = 5 * 60_000;
/** More than the images have. */
const FILLED_KIB = 2.5 * 1024 ** 2;
/** The documents promise this name. */
const DATA_DEVICE = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_data";

/** Imports the root file system with its kernel. */
async function importSystem(node: TestNode, image: DebianImage): Promise<void> {
  const files = ["--kernel", image.kernelPath, "--initrd", image.initrdPath, "--disk", image.diskPath];
  await node.json(["image", "import", "debian", ...files, "--cmdline", "root=/dev/vda rw console=ttyS0"]);
}

interface Guest {
  readonly keyPath: string;
  /** Output of the script, which must succeed. */
  run(script: string): Promise<string>;
}

/** Creates the VM `web`, and waits until its user can log in. */
async function createVm(
  node: TestNode,
  image: string,
  options: readonly string[] = [],
  network = "user",
): Promise<Guest> {
  const keyPath = makeSshKey(node.directory, "ada@laptop").path;
  const patience = ["--boot-timeout", "20m", "--timeout", "20m", "--wait"];
  const settings = ["--memory", "1GiB", "--network", network, "--ssh-key", `${keyPath}.pub`, ...patience];
  const command = ["vm", "create", "web", "--image", image, ...settings, ...options];
  const { vm } = await node.json<{ vm: { status: { readiness: string } } }>(command).catch(async (cause: unknown) => {
    const { stdout } = await node.cli(["vm", "logs", "web", "--tail", "50"]);
    throw new Error(`the guest did not boot:\n${stdout}`, { cause });
  });
  assert.equal(vm.status.readiness, `READINESS_SOURCE_${options.includes("--guest-agent") ? "GUEST" : "SSH"}`);
  const run = (script: string): Promise<string> => runIn(node, "web", script);
  return { keyPath, run };
}

async function runIn(node: TestNode, vm: string, script: string): Promise<string> {
  const command = ["vm", "exec", vm, "--", "sh", "-c", script];
  const { stdout, stderr, exitCode } = await node.cli(command, { timeoutMs: TIMEOUT_MS });
  assert.equal(exitCode, 0, stderr);
  return stdout;
}

async function copy(node: TestNode, ...paths: readonly string[]): Promise<void> {
  const { stderr, exitCode } = await node.cli(["vm", "cp", ...paths], { timeoutMs: TIMEOUT_MS });
  assert.equal(exitCode, 0, stderr);
}

interface System {
  readonly what: string;
  importInto(node: TestNode): Promise<unknown>;
  /** Questions about this system, and the answers. */
  readonly questions: string;
  readonly answers: string;
  /** What its administrator does after the first boot, because cloud-init does not. */
  readonly grow: string;
  readonly restart: (node: TestNode) => Promise<void>;
}

const systems: readonly System[] = [
  {
    what: "Debian 12 from a kernel and a root disk",
    importInto: async (node) => importSystem(node, await buildDebianImage("bookworm")),
    questions: "cat /proc/1/comm; findmnt --noheadings --output SOURCE /",
    answers: "systemd\n/dev/vda\n",
    grow: "true",
    restart: reboot,
  },
  {
    what: "Debian 12 without systemd, from a disk that only UEFI can start",
    importInto: (node) => importUefiDisk(node, buildDebianImage("bookworm", "openrc"), "partition"),
    questions: "cat /proc/1/comm; findmnt --noheadings --output SOURCE /; ls -d /sys/firmware/efi",
    answers: "init\n/dev/vda2\n/sys/firmware/efi\n",
    grow: "true",
    restart: stopAndStart,
  },
  {
    what: "Debian 13 on LVM, from a disk that only UEFI can start",
    importInto: (node) => importUefiDisk(node, buildDebianImage("trixie"), "lvm"),
    questions: "cat /proc/1/comm; findmnt --noheadings --output SOURCE /; ls -d /sys/firmware/efi",
    answers: "systemd\n/dev/mapper/system-root\n/sys/firmware/efi\n",
    grow: "growpart /dev/vda 2 && pvresize /dev/vda2 && lvextend --resizefs --extents +100%FREE system/root",
    restart: stopAndStart,
  },
];

async function importUefiDisk(node: TestNode, image: Promise<DebianImage>, root: "partition" | "lvm"): Promise<void> {
  const disk = await writeUefiSystem(await image, node.directory, root);
  await node.json(["image", "import", "debian", disk]);
}

for (const { what, importInto, questions, answers, grow, restart } of systems) {
  test(`a VM has its name, keys, user data and disk size, and keeps its data (${what})`, async () => {
    await using node = await TestNode.start();
    await importInto(node);
    const userData = join(node.directory, "user-data");
    await writeFile(userData, "#cloud-config\nwrite_files:\n  - { path: /etc/motto, content: from user data }\n");
    const disks = ["--disk-size", "3GiB", "--disk", "name=data,size=16MiB,persistent"];
    const guest = await createVm(node, "debian", [...disks, "--user-data", userData]);
    assert.equal(await guest.run("id -un; hostname; cat /etc/motto; sudo id -u"), "debian\nweb\nfrom user data0\n");
    assert.equal(await guest.run(questions), answers);
    const ssh = await node.cli(["vm", "ssh", "web", "-i", guest.keyPath, "--", "id -un"], { timeoutMs: TIMEOUT_MS });
    assert.equal(ssh.stdout, "debian\n", ssh.stderr);
    await guest.run(`sudo sh -c '${grow}'`);
    assert.ok(Number(await guest.run("df --output=size / | tail -1")) > FILLED_KIB, "the file system fills the disk");
    await copy(node, userData, "web:kept");
    await guest.run(`echo kept | sudo dd of=${DATA_DEVICE} conv=fsync`);
    const identity = "cat /etc/machine-id /etc/ssh/ssh_host_ed25519_key.pub";
    const before = await guest.run(identity);

    await restart(node);
    assert.equal(await guest.run(identity), before, "it is the same machine, whose first boot is not repeated");
    assert.equal(await guest.run(`sudo head --bytes 5 ${DATA_DEVICE}`), "kept\n");
    // Without systemd, Debian starts the network before cloud-init has configured it for the first time.
    assert.match(await guest.run("ip -4 -brief address"), /10\.0\.2\.15\/24/);
    await copy(node, "web:kept", join(node.directory, "returned"));
    assert.equal(await readFile(join(node.directory, "returned"), "utf8"), await readFile(userData, "utf8"));
  });
}

async function stopAndStart(node: TestNode): Promise<void> {
  await node.json(["vm", "stop", "web", "--timeout", "10m", "--wait"]);
  const log = await node.cli(["vm", "logs", "web"]);
  assert.match(log.stdout, /Power down/, "the guest shut down by itself");
  await node.json(["vm", "start", "web", "--timeout", "20m", "--wait"]);
}

async function reboot(node: TestNode): Promise<void> {
  // The connection ends with the guest.
  await node.cli(["vm", "exec", "web", "--", "sudo", "reboot"], { timeoutMs: TIMEOUT_MS });
  const hasRebooted = async (): Promise<boolean> => {
    // Each command takes processor time from the guest.
    await delay(5_000);
    const { stdout } = await node.cli(["vm", "get", "web"]);
    return /^State +running/m.test(stdout) && /^Reboots +1$/m.test(stdout);
  };
  await waitFor("the reboot to be counted", hasRebooted, BOOT_TIMEOUT_MS);
}

test("an installed disk with GRUB and Btrfs boots from an OVA, and takes its name and keys without cloud-init", async () => {
  await using node = await TestNode.start();
  const archive = await writeWholeDisk(await buildDebianImage("trixie"), node.directory);
  await node.json(["image", "import", "installed", archive]);
  const guest = await createVm(node, "installed");
  const questions = "id -un; hostname; findmnt --noheadings --output FSTYPE /; swapon --noheadings --show=NAME";
  assert.equal(await guest.run(questions), "root\nweb\nbtrfs\n/dev/vda2\n");
});

test("VMs of a template of a running Debian have their own names and keys", async () => {
  await using node = await TestNode.start();
  await importSystem(node, await buildDebianImage("bookworm"));
  const key = makeSshKey(node.directory, "ada@laptop");
  const settings = ["--memory", "512MiB", "--network", "user", "--ssh-key", `${key.path}.pub`, "--timeout", "20m"];
  const after = ["--after", "echo prepared >/run/state && systemctl is-active ssh"];
  const userData = join(node.directory, "user-data");
  await writeFile(userData, "#!/bin/sh\nenv >/run/boot-variables\n");
  settings.push("--user-data", userData, "--renew-command", "hostname >>/run/state");
  await node.json(["template", "create", "ready", "--image", "debian", ...settings, ...after]);
  await node.json(["vm", "create", "job", "--template", "ready", "--count", "2", "--wait"]);
  const identities = new Set<string>();
  for (const name of ["job-1", "job-2"]) {
    const questions = "cat /run/state; hostname; cat /etc/hostname; cat /etc/machine-id /etc/ssh/ssh_host_*_key.pub";
    const [state, renewed, host, storedHost, ...identity] = (await runIn(node, name, questions)).trim().split("\n");
    assert.deepEqual([state, renewed, host, storedHost], ["prepared", name, name, name]);
    for (const line of identity) identities.add(line);
  }
  assert.equal(identities.size, 4, "two machine IDs and two host keys");
  const variables = await runIn(node, "job-1", "sudo cat /run/boot-variables; systemctl show-environment");
  assert.equal(variables.match(/^OTEL_EXPORTER_OTLP_ENDPOINT=http:\/\/127\.0\.0\.1:4318$/gm)?.length, 2, variables);
  assert.equal(variables.match(/^TRACEPARENT=00-/gm)?.length, 1, "services only have it while the guest boots");
  const trace = await node.cli(["vm", "trace", "job-1"]);
  assert.match(trace.stdout, /continues from a saved state, instead of a boot of/);
});

test("Debian in a private network has its address, its own name and the MTU, and finds VMs by their short names", async () => {
  await using lab = await createNetworkLab();
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${(await lab.addMachine(1)).path}`] });
  await importSystem(node, await buildDebianImage("bookworm"));
  await node.json(["network", "create", "shop"]);
  // Debian's cloud images have this setting.
  const userData = join(node.directory, "user-data.gz");
  await writeFile(userData, gzipSync("#cloud-config\nmanage_etc_hosts: true\n"));
  const options = ["--hostname", "mx.example.com", "--user-data", userData, "--guest-agent", "yes"];
  const guest = await createVm(node, "debian", options, "shop");
  await guest.run("grep manage_etc_hosts /etc/hosts");
  const ownName = "hostname -I; hostname -i; hostname -f";
  assert.match(await guest.run(ownName), /^([\d.]+) \n\1\nmx\.example\.com\n$/);
  // Its own name is also in /etc/hosts, so it asks for a service.
  await node.json(["service", "create", "db", "--network", "shop", "--select", "app=db", "--port", "5432"]);
  const questions = "cat /sys/class/net/e*/mtu; for name in db db.shop.internal; do getent hosts $name; done";
  assert.match(await guest.run(questions), /^1390\n([\d.]+) +db\.shop\.internal\n\1 +db\.shop\.internal\n$/);

  await node.json(["template", "create", "ready", "--vm", "web"]);
  await node.json(["vm", "create", "clone", "--template", "ready", "--hostname", "db", "--wait"]);
  await waitFor("the lease of the clone", async () => {
    const [address, resolved] = (await runIn(node, "clone", guest.keyPath, ownName)).split(/\s+/);
    return address === resolved;
  });
  assert.match(await runIn(node, "clone", guest.keyPath, ownName), /^([\d.]+) \n\1\ndb\.shop\.internal\n$/);

  await node.json(["volume", "create", "data", "--size", "64MiB"]);
  await node.json(["volume", "attach", "data", "web", "--wait"]);
  await guest.run(`sudo sh -ec 'udevadm wait ${DATA_DEVICE}; mkfs.ext4 ${DATA_DEVICE}; mount ${DATA_DEVICE} /mnt'`);
  assert.match((await node.cli(["volume", "detach", "data", "--wait"])).stderr, /the guest has mounted it/);
  await guest.run("sudo umount /mnt");
  await waitFor("the detach", async () => (await node.cli(["volume", "detach", "data", "--wait"])).exitCode === 0);
});
