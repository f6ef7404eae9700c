/**
 * The hardware of a host: a QEMU whose processor offers virtualisation, so that the host has a real /dev/kvm. All its
 * state is in one folder, so any process can use it, switch it off and boot it again.
 *
 *   uplink   192.0.2.15; it has a default route, but no packet leaves QEMU
 *   LAN      198.51.100.1 and .2, a cable between the two hosts
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isAlive, readIdentity } from "#process/identity.ts";
import { hasThreads } from "#process/kill-ladder.ts";
import { freePort } from "#test/support/free-port.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { runCommand } from "../../../scripts/setup/run-command.mjs";
import { API_PORT } from "./host-image.ts";
import type { RunSettings } from "./run-settings.ts";

export type HostNumber = 1 | 2;

/** The second host lacks these features, like an older server. */
export const NEWER_FEATURES = ["avx2", "bmi2"];
/** The second host has addresses of this width, and the first one has wider ones. */
export const NARROW_ADDRESS_BITS = 39;

/** A disk by which files get into the host: a network would be several times slower. */
export const TRANSFER_DISK = { name: "transfer.raw", device: "/dev/vdb", size: "1G" };

const FORWARDED_PORTS = { api: API_PORT, https: 443 };

const KERNEL_OPTIONS = "rw console=ttyS0 quiet no_timer_check mitigations=off cryptomgr.notests nokaslr tsc=reliable";

/** The host's journal, as text. It grows with every boot. */
export function journalFile(directory: string): string {
  return `${directory}-journal.log`;
}

export function hostDirectory(runDirectory: string, number: HostNumber): string {
  return join(runDirectory, `host-${number}`);
}

/** The PID of the host's QEMU. Undefined if the host is off. */
export function findMachine(directory: string): number | undefined {
  try {
    const pid = Number(readFileSync(join(directory, "pid"), "utf8"));
    return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(directory) ? pid : undefined;
  } catch {
    return undefined;
  }
}

/** The port of this machine that QEMU forwards to the host. */
export function readPort(directory: string, name: keyof typeof FORWARDED_PORTS): number {
  return Number(readFileSync(join(directory, `${name}-port`), "utf8"));
}

/** Resolves when QEMU runs. A host that has not run before gets a new disk. */
export async function powerOn(settings: RunSettings, number: HostNumber, kernelOptions = ""): Promise<void> {
  const { image, accelerator } = settings;
  const directory = hostDirectory(settings.directory, number);
  const path = (name: string): string => join(directory, name);
  if (!existsSync(directory)) {
    mkdirSync(directory);
    await runCommand(["qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", image.diskPath, path("root.qcow2")]);
    await runCommand(["qemu-img", "create", "-f", "raw", path(TRANSFER_DISK.name), TRANSFER_DISK.size]);
  }
  const forwards = [];
  for (const [name, hostPort] of Object.entries(FORWARDED_PORTS)) {
    const port = await freePort();
    writeFileSync(path(`${name}-port`), String(port));
    forwards.push(`hostfwd=tcp:127.0.0.1:${port}-:${hostPort}`);
  }
  rmSync(path("lan.sock"), { force: true });
  const otherEnd = join(hostDirectory(settings.directory, number === 1 ? 2 : 1), "lan.sock");
  const cpu = [
    accelerator === "kvm" ? "host" : "EPYC,+svm,+npt",
    ...(number === 2 ? NEWER_FEATURES.map((feature) => `-${feature}`) : []),
    ...(number === 2 ? [`${accelerator === "kvm" ? "host-phys-bits-limit" : "phys-bits"}=${NARROW_ADDRESS_BITS}`] : []),
  ];
  const options = [
    ["-machine", "q35,smm=off,sata=off,smbus=off"],
    ["-accel", accelerator === "kvm" ? "kvm" : "tcg,tb-size=1024"],
    ["-cpu", cpu.join()],
    ["-m", "4G"],
    ["-kernel", image.kernelPath],
    ["-initrd", image.initrdPath],
    ["-append", `${KERNEL_OPTIONS} systemd.hostname=host-${number} ${kernelOptions}`],
    // What the host has flushed survives the end of QEMU in this machine's page cache.
    ["-drive", `file=${path("root.qcow2")},format=qcow2,if=virtio,cache=unsafe`],
    ["-drive", `file=${path(TRANSFER_DISK.name)},format=raw,if=virtio,readonly=on`],
    ["-netdev", `user,id=uplink,restrict=on,ipv6=off,net=192.0.2.0/24,${forwards.join()}`],
    ["-device", "virtio-net-pci,netdev=uplink,mac=52:54:00:00:00:00,romfile="],
    ["-netdev", `dgram,id=lan,local.type=unix,local.path=${path("lan.sock")},remote.type=unix,remote.path=${otherEnd}`],
    ["-device", `virtio-net-pci,netdev=lan,mac=52:54:00:00:01:0${number},romfile=`],
    ["-device", "virtio-rng-pci"],
    ["-device", "virtio-serial-pci"],
    ["-chardev", `socket,id=agent,path=${path("agent.sock")},server=on,wait=off`],
    ["-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"],
    ["-chardev", `file,id=journal,path=${journalFile(directory)},append=on`],
    ["-device", "virtserialport,chardev=journal,name=journal"],
    ["-chardev", `file,id=console,path=${directory}-console.log,append=on`],
    ["-serial", "chardev:console"],
    ["-pidfile", path("pid")],
    ["-display", "none", "-nodefaults", "-no-reboot", "-daemonize"],
  ];
  await runCommand(["qemu-system-x86_64", ...options.flat()], { env: settings.clockEnvironment });
}

/** Ends the host at once. It loses what it has not written to its disk. */
export async function cutPower(directory: string): Promise<void> {
  const pid = findMachine(directory);
  const off = waitUntilOff(directory);
  if (pid !== undefined) process.kill(pid, "SIGKILL");
  await off;
}

export async function waitUntilOff(directory: string): Promise<void> {
  const pid = findMachine(directory);
  const identity = pid === undefined ? undefined : readIdentity(pid);
  if (identity === undefined) return;
  // `findMachine` is not sufficient: Linux clears the command line of a process before it unlocks its files.
  await waitFor("the host to be off", () => !isAlive(identity) && !hasThreads(identity));
}

/** Ends both hosts, and deletes their disks. */
export async function discardHosts(runDirectory: string): Promise<void> {
  for (const number of [1, 2] as const) {
    await cutPower(hostDirectory(runDirectory, number));
    rmSync(hostDirectory(runDirectory, number), { recursive: true, force: true });
  }
}
