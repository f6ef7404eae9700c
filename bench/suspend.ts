/**
 * Compares `vm suspend --wait` with `virsh save`, in alternating rounds. Both write the memory of the demo guest to the
 * same file system, wait until it is on the disk, and end QEMU. libvirt runs as the user "nobody". Needs root.
 */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { chown, copyFile, mkdtempDisposable, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { readOrEmpty } from "#process/read-file.ts";
import { demoImage, importDemoImage } from "#test/support/demo-image.ts";
import { killMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const ROUNDS = 9;
const MEMORY_MIB = 1024;
const NOBODY = 65_534;
/** Neither side saves pages of zeros, so the second row fills the memory. */
const FILL = "yes | head -c 1048576 > /part; for i in $(seq 400); do echo /part; done | xargs cat > /data";

interface Guest {
  run(command: string): Promise<unknown>;
  suspend(): Promise<unknown>;
  resume(): Promise<unknown>;
}

export async function benchSuspend(): Promise<BenchmarkRow[]> {
  await using cleanup = new AsyncDisposableStack();
  const ours = await startWithBlixard(cleanup);
  const theirs = await startWithLibvirt(cleanup);

  async function compare(what: string): Promise<BenchmarkRow[]> {
    const rounds: { ourMs: number; theirMs: number }[] = [];
    while (rounds.length < ROUNDS) rounds.push({ ourMs: await measureMs(ours), theirMs: await measureMs(theirs) });
    const ratios = rounds.map(({ ourMs, theirMs }) => ourMs / theirMs);
    const timesMs = rounds.map(({ ourMs }) => ourMs);
    return [
      { what: `vm suspend, ${what}`, unit: "ms", values: timesMs, budget: undefined },
      { what: `vm suspend over virsh save, ${what}`, unit: "×", values: ratios, budget: speedBudget({ atMost: 1 }) },
    ].map(({ values, ...row }) => ({ ...row, interval: bootstrap(values, median), observations: ROUNDS }));
  }

  const idle = await compare("idle guest");
  await Promise.all([ours.run(FILL), theirs.run(FILL)]);
  return [...idle, ...(await compare("with 400 MiB of data"))];
}

async function measureMs(guest: Guest): Promise<number> {
  const startMs = performance.now();
  await guest.suspend();
  const elapsedMs = performance.now() - startMs;
  await guest.resume();
  return elapsedMs;
}

async function startWithBlixard(cleanup: AsyncDisposableStack): Promise<Guest> {
  const node = cleanup.use(
    await TestNode.start({ toml: '[node]\nbind = "127.0.0.1:0"\n[runtime]\naccelerator = "tcg"\n' }),
  );
  await importDemoImage(node);
  async function blixard(...args: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await node.cli(args);
    if (exitCode !== 0) throw new Error(stderr);
  }
  await blixard("vm", "create", "guest", "--image", "demo", "--memory", `${MEMORY_MIB}MiB`, "--wait");
  return {
    run: (command) => blixard("vm", "exec", "guest", "--", "sh", "-c", command),
    suspend: () => blixard("vm", "suspend", "guest", "--wait"),
    resume: () => blixard("vm", "resume", "guest", "--wait"),
  };
}

async function startWithLibvirt(cleanup: AsyncDisposableStack): Promise<Guest> {
  const { path: home } = cleanup.use(await mkdtempDisposable(join(tmpdir(), "blixard-libvirt-")));
  const { kernelPath, initrdPath, commandLine } = await demoImage();
  await chown(home, NOBODY, NOBODY);
  await copyFile(kernelPath, join(home, "kernel"));
  await copyFile(initrdPath, join(home, "initrd"));
  await writeFile(join(home, "guest.xml"), describeDomain(home, commandLine));
  const env = { PATH: process.env["PATH"], HOME: home, XDG_RUNTIME_DIR: home, LIBVIRT_AUTOSTART: "0" };
  const asNobody = { uid: NOBODY, gid: NOBODY, cwd: home, env };
  cleanup.defer(() => killMentioning(home));
  for (const [daemon, socket] of Object.entries({ virtlogd: "virtlogd-sock", libvirtd: "libvirt-sock" })) {
    await once(spawn(daemon, ["--pid-file", join(home, daemon)], { ...asNobody, stdio: "ignore" }), "spawn");
    await waitFor(daemon, () => existsSync(join(home, "libvirt", socket)));
  }
  const virsh = (...args: readonly string[]) =>
    promisify(execFile)("virsh", ["--connect", "qemu:///session", ...args], asNobody);
  const waitForOutput = (text: string) =>
    waitFor(text, async () => (await readOrEmpty(join(home, "log"))).includes(text));
  await virsh("create", "guest.xml");
  await waitForOutput(" # ");
  return {
    async run(command) {
      const serial = connect(join(home, "serial")).resume();
      serial.write(`${command} && echo the command" "ran\n`);
      await waitForOutput("the command ran").finally(() => serial.destroy());
    },
    suspend: () => virsh("save", "guest", "state"),
    resume: () => virsh("restore", "state").then(() => rm(join(home, "state"))),
  };
}

function describeDomain(home: string, commandLine: string): string {
  return `<domain type="qemu">
    <name>guest</name>
    <memory unit="MiB">${MEMORY_MIB}</memory>
    <os>
      <type machine="q35">hvm</type>
      <kernel>${home}/kernel</kernel><initrd>${home}/initrd</initrd><cmdline>${commandLine}</cmdline>
    </os>
    <features><acpi/></features>
    <devices>
      <controller type="usb" model="none"/>
      <memballoon model="virtio" freePageReporting="on"/>
      <serial type="unix"><source mode="bind" path="${home}/serial"/><log file="${home}/log"/></serial>
    </devices>
  </domain>`;
}
