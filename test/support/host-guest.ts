/**
 * Runs the guest's real agent and scripts on this machine, in namespaces of their own, so that tests of the steps need no
 * QEMU. Each disk is a tmpfs, which outlasts a reboot. It needs root.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { encodeSteps, type Step } from "#runtime/guest/root-steps.ts";
import { agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { imageTools } from "./image-files.ts";
import { DEADLINE_MS } from "./wait-for.ts";

export interface Outcome {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

const MOUNTS_SCRIPT = join(import.meta.dirname, "../../guest/boot/mounts");
/** The guest's sysctls must not reach this machine, and its kernel has the modules. */
const BOOT = `umount -l guest 2>/dev/null || mkdir guest
mount -t tmpfs guest guest && cd guest && cp -a ../bin .
mkdir -p proc etc run/agent sys/module/overlay dev/disk/by-id
mknod -m 666 dev/null c 1 3 && ln -s busybox bin/sh && echo 10.0.2.15 >run/address
mount -t proc proc proc && mount -t tmpfs sys proc/sys && mkdir -p proc/sys/net/ipv4 proc/sys/fs proc/sys/vm`;

export class HostGuest implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), "blixard-guest-"));
  readonly #busybox = findTool("busybox", imageTools.tools);
  readonly #holder: ChildProcess;

  private constructor() {
    const script = `mount -t tmpfs world "$0" && ip link set lo up && hostname app && echo && exec cat`;
    const namespaces = ["--mount", "--pid", "--net", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc"];
    this.#holder = spawn("unshare", [...namespaces, this.#busybox, "sh", "-c", script, this.#folder], {
      stdio: ["pipe", "pipe", "inherit"],
    });
  }

  static async start(): Promise<HostGuest> {
    const guest = new HostGuest();
    await once(guest.#holder.stdout ?? assert.fail(), "readable");
    mkdirSync(guest.pathOf("bin"));
    copyFileSync(guest.#busybox, guest.pathOf("bin/busybox"));
    copyFileSync(MOUNTS_SCRIPT, guest.pathOf("bin/mounts"));
    writeFileSync(guest.pathOf("bin/blixard-agent"), Buffer.from(agentProgram, "base64"), { mode: 0o755 });
    guest.reboot();
    return guest;
  }

  /** The guest's own files are in `guest`, and each disk is in `disks`. */
  pathOf(path: string): string {
    return `/proc/${this.#holder.pid}/root${this.#folder}/${path}`;
  }

  /** Runs a program of this machine in the guest's namespaces. */
  enter(argv: readonly string[], input?: Buffer): Outcome {
    const own = `/proc/${this.#holder.pid}/ns`;
    const namespaces = [`--mount=${own}/mnt`, `--pid=${own}/pid_for_children`, `--net=${own}/net`, `--uts=${own}/uts`];
    const { status, stdout, stderr } = spawnSync("nsenter", [...namespaces, ...argv], {
      input,
      encoding: "utf8",
      timeout: DEADLINE_MS,
    });
    return { code: status, stdout, stderr };
  }

  #outside(script: string): string {
    const { code, stdout, stderr } = this.enter([this.#busybox, "sh", "-ec", `cd "$0"; ${script}`, this.#folder]);
    assert.equal(code, 0, `${script}: ${stderr}`);
    return stdout.trim();
  }

  #inside(argv: readonly string[], input?: Buffer): Outcome {
    return this.enter([this.#busybox, "chroot", `${this.#folder}/guest`, ...argv], input);
  }

  /** Forgets all mounts, and keeps the disks. */
  reboot(): void {
    this.#outside(BOOT);
  }

  /** Runs the script on a disk, which is created if it is missing. @param name is `vda`, `vdb` or a serial number */
  onDisk(name: string, script: string, size = "64m"): string {
    const mount = `mkdir -p disks/${name}; mount -t tmpfs -o mode=755,size=${size} /dev/${name} disks/${name}`;
    return this.#outside(`[ -d disks/${name} ] || { ${mount}; }; cd disks/${name}; ${script}`);
  }

  /** Leaves out what needs a block device, and mounts the tmpfs in its place. */
  attempt(steps: readonly Step[]): Outcome {
    const replaced = steps.map((step): Step => {
      const [verb, path = "", device = "", type] = step;
      if (verb === "grow-disk" || step.includes("/bin/blixard-disks")) return ["tool", "true"];
      const name = device.replace(/^\/dev\/(?:disk\/by-id\/(?:virtio-|.*HARDDISK_))?/, "");
      return type === "ext4" ? ["mount-bind", path, `/proc/1/root${this.#folder}/disks/${name}`] : step;
    });
    return this.#inside(["/bin/blixard-agent", "steps"], encodeSteps(replaced));
  }

  /** Returns what the steps have written. */
  perform(steps: readonly Step[]): string {
    const { code, stderr } = this.attempt(steps);
    assert.equal(code, 0, stderr);
    return stderr;
  }

  /** Runs the script as root in the root of a program, or in that of the guest. Returns both outputs. */
  shell(root: string, script: string): string {
    const entering = root === "" ? ["/bin/busybox"] : ["/bin/busybox", "chroot", root, "/run/blixard/busybox"];
    const { stdout, stderr } = this.#inside([...entering, "sh", "-c", script]);
    return `${stdout}${stderr}`.trim();
  }

  /** The kernel ends all processes of the namespaces with the first one. */
  [Symbol.dispose](): void {
    this.#holder.kill("SIGKILL");
    rmSync(this.#folder, { recursive: true });
  }
}
