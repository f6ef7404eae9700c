// Boots the demo image under QEMU without KVM, on both machine types.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type Socket, connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, describe, test } from "node:test";
import type { DemoImage } from "../../images/demo/build.ts";
import { readHostTscKhz } from "#runtime/qemu/host/host-tsc.ts";
import { parseFigures, parseReady } from "#runtime/qemu/channel/guest-reports.ts";
import { greetAgent } from "#test/support/native-agent.ts";
import { demoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";

const TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

type Message = Record<string, unknown>;

const workDir = mkdtempSync(join(tmpdir(), "blixard-demo-"));
const guests = new Set<Guest>();
let image: DemoImage;

before(async () => {
  image = await demoImage();
});

after(async () => {
  await Promise.all([...guests].map((guest) => guest.kill()));
  rmSync(workDir, { recursive: true, force: true });
});

const LIFE = "reports that it is ready, responds, serves a page and powers off";

describe("a demo guest on a microvm", () => {
  test(LIFE, async () => livesAndEnds(await startGuest({ machine: "microvm" })));
});

describe("a demo guest on q35 with an address from the network", () => {
  // One guest for all of them, because a boot is slow without KVM.
  let guest: Guest;
  before(async () => {
    guest = await startQ35("blixard.network=dhcp");
  });
  after(() => guest.kill());

  test("responds after a new connection, with the same boot ID and a higher uptime", async () => {
    const first = await guest.openChannel();
    const before = parseReady(await first.ask("await-ready"), Infinity);
    await first.close();

    const second = await guest.openChannel();
    const after = parseReady(await second.ask("await-ready"), Infinity);
    assert.equal(after.bootId, before.bootId);
    assert.ok(after.uptimeSeconds >= before.uptimeSeconds);
    await second.close();
  });

  test(LIFE, () => livesAndEnds(guest));
});

async function livesAndEnds(guest: Guest): Promise<void> {
  const channel = await guest.openChannel();
  const ready = parseReady(await channel.ask("await-ready"), Infinity);
  assert.match(ready.bootId, /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
  assert.equal(ready.traceparent, TRACEPARENT);
  assert.equal(ready.baggage, "user=alice,team=a%2Cb;p=1");
  const { init, modules, network, agent } = ready.marks;
  const order = [0, init, modules, network, agent, ready.uptimeSeconds] as number[];
  assert.deepEqual(
    order,
    order.toSorted((a, b) => a - b),
  );

  const { totalBytes, availableBytes } = parseFigures(await channel.ask("figures"), Infinity).figures.memory;
  assert.ok(totalBytes > 200 * 2 ** 20 && totalBytes < 256 * 2 ** 20, `total ${totalBytes}`);
  assert.ok(availableBytes > 0 && availableBytes < totalBytes);

  const url = `http://127.0.0.1:${await guest.publishedPort()}/`;
  const page = await waitFor("the page", () => fetch(url).catch(() => undefined));
  assert.match(await page.text(), /web-1.*up for \d+\.\d+ seconds/s);

  await channel.ask("power-off", "10");
  assert.equal(await guest.exitCode(), 0);
}

// Tests of runtimes and nodes use `panic`, `crash` and `silent`.
describe("the switches on the kernel command line", () => {
  test("exit: the guest powers itself off", async () => {
    const guest = await startQ35("blixard.workload=exit:1");
    assert.equal(await guest.exitCode(), 0);
  });

  test("flood: the guest constantly writes to the serial console", async () => {
    const guest = await startQ35("blixard.workload=flood");
    const channel = await guest.openChannel();
    await channel.ask("await-ready");
    await waitFor("a serial log of 256 KiB", () => guest.serialLog().length > 256 * 1024);
    await channel.ask("status");
    await guest.kill();
  });
});

test("a guest without network or agent port boots to the shell on its serial console", async () => {
  const guest = await startQ35("", { devices: false });
  await guest.reachesShell();
  await guest.kill();
});

// --- A driver for one QEMU process ---

interface GuestOptions {
  machine: "q35" | "microvm";
  cmdline?: string;
  devices?: boolean;
}

function startQ35(cmdline = "", options: { devices?: boolean } = {}): Promise<Guest> {
  return startGuest({ machine: "q35", cmdline, ...options });
}

async function startGuest({ machine, cmdline = "", devices = true }: GuestOptions): Promise<Guest> {
  // Without a frequency, guests on a microvm hang at random. With a wrong one, only their clock is too fast or too slow.
  const tscKhz = machine === "microvm" ? (readHostTscKhz() ?? 2_000_000) : undefined;
  const dir = mkdtempSync(join(workDir, "guest-"));
  const bus = machine === "microvm" ? "device" : "pci";
  const words = [image.commandLine, cmdline, ...(tscKhz === undefined ? [] : [`tsc_early_khz=${tscKhz}`])];
  const child = spawn(
    "qemu-system-x86_64",
    [
      ["-M", machine, "-accel", "tcg", "-cpu", "qemu64", "-smp", "1", "-m", "256M"],
      ["-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"],
      ["-global", "virtio-mmio.force-legacy=false"],
      ["-kernel", image.kernelPath, "-initrd", image.initrdPath, "-append", words.join(" ")],
      ["-qmp", `unix:${join(dir, "qmp")},server=on,wait=off`],
      ["-chardev", `socket,id=serial,path=${join(dir, "serial")},server=on,wait=off,logfile=${join(dir, "log")}`],
      ["-serial", "chardev:serial"],
      machine === "q35" ? ["-device", "pvpanic-pci"] : [],
      devices
        ? [
            ["-device", `virtio-serial-${bus}`],
            ["-chardev", `socket,id=agent,path=${join(dir, "agent")},server=on,wait=off`],
            ["-device", "virtserialport,chardev=agent,name=org.blixard.agent"],
            [
              "-netdev",
              "user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:0-:80",
              "-device",
              `virtio-net-${bus},netdev=net`,
            ],
            ["-device", `virtio-rng-${bus}`, "-device", `virtio-balloon-${bus}`],
            ["-fw_cfg", `name=opt/org.blixard/traceparent,string=${TRACEPARENT}`],
            ["-fw_cfg", "name=opt/org.blixard/name,string=web-1"],
            ["-fw_cfg", "name=opt/org.blixard/baggage,string=user=alice,,team=a%2Cb;p=1"],
          ].flat()
        : [],
    ].flat(),
    { stdio: ["ignore", "inherit", "inherit"] },
  );
  const guest = new Guest(child, dir);
  guests.add(guest);
  await guest.connectMonitor();
  return guest;
}

class Guest {
  readonly #child: ChildProcess;
  readonly #dir: string;
  readonly #exit: Promise<number | null>;
  #monitor: LineSocket | undefined;

  constructor(child: ChildProcess, dir: string) {
    this.#child = child;
    this.#dir = dir;
    this.#exit = once(child, "exit").then(([code]) => code as number | null);
  }

  async connectMonitor(): Promise<void> {
    this.#monitor = new LineSocket(await this.#connect("qmp"));
    await this.#monitor.next();
    await this.qmp("qmp_capabilities");
  }

  async qmp(command: string, args: Message = {}): Promise<unknown> {
    const monitor = this.#monitor;
    assert.ok(monitor);
    monitor.send(JSON.stringify({ execute: command, arguments: args }));
    for (;;) {
      const message = await monitor.next();
      if ("return" in message) return message["return"];
      if (!("event" in message)) throw new Error(JSON.stringify(message));
    }
  }

  async openChannel(): Promise<{ ask(...words: string[]): Promise<readonly string[]>; close(): Promise<unknown> }> {
    const stream = await this.#connect("agent");
    const { session } = await greetAgent(stream);
    return {
      ask: (...words) => session.open({ kind: "request", words }).result,
      close: () => once(stream.destroy(), "close"),
    };
  }

  async publishedPort(): Promise<number> {
    const text = await this.qmp("human-monitor-command", { "command-line": "info usernet" });
    const port = /HOST_FORWARD\]\s+\d+\s+127\.0\.0\.1\s+(\d+)/.exec(String(text))?.[1];
    assert.ok(port, String(text));
    return Number(port);
  }

  serialLog(): string {
    return existsSync(join(this.#dir, "log")) ? readFileSync(join(this.#dir, "log"), "latin1") : "";
  }

  /** Types into the serial console until the shell responds with a result. */
  async reachesShell(): Promise<void> {
    const console = connect(join(this.#dir, "serial"));
    console.resume();
    await waitFor("a shell on the serial console", () => {
      console.write("echo answer-$((6*7))\n");
      return this.serialLog().includes("answer-42");
    });
    console.destroy();
  }

  hasExited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  async exitCode(): Promise<number | null> {
    await waitFor("the machine has ended", () => this.hasExited());
    return this.#exit;
  }

  async kill(): Promise<void> {
    this.#monitor?.destroy();
    if (!this.hasExited()) this.#child.kill("SIGKILL");
    await this.#exit;
    guests.delete(this);
  }

  async #connect(name: string): Promise<Socket> {
    return waitFor(`the socket ${name}`, async () => {
      if (this.hasExited()) throw new Error(`QEMU ended with ${this.#child.exitCode}`);
      // QEMU creates the file before it accepts connections.
      return openSocket(join(this.#dir, name)).catch(() => undefined);
    });
  }
}

async function openSocket(path: string): Promise<Socket> {
  const socket = connect(path);
  await once(socket, "connect");
  return socket;
}

/** One JSON object per line, in both directions. */
class LineSocket {
  readonly #socket: Socket;
  readonly #lines: Message[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
    // The machine may end at any time. next() reports this to callers that wait for a line.
    socket.on("error", () => {});
    const lines = createInterface({ input: socket });
    lines.on("error", () => {});
    lines.on("line", (line) => this.#lines.push(JSON.parse(line) as Message));
  }

  send(line: string): void {
    this.#socket.write(`${line}\n`);
  }

  async next(): Promise<Message> {
    return waitFor("a message", () => {
      const message = this.#lines.shift();
      if (message === undefined && this.#socket.destroyed) throw new Error("the machine closed its socket");
      return message;
    });
  }

  destroy(): void {
    this.#socket.destroy();
  }
}
