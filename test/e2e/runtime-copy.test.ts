/** The disks of a real guest are copied to a second QEMU runtime, as to another host, and the VM starts there. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { after, before, describe, it } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import {
  createQemuScene,
  exitOf,
  launchRequest,
  logTextOf,
  never,
  nextEvent,
  type QemuScene,
  runInGuest,
  testImage,
  testTools,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

const MEBIBYTE = 1024 * 1024;
/** Each number is printed when it is on the disk. */
const COUNT = "i=0; while :; do i=$((i+1)); printf %08d $i | dd of=/dev/vdb conv=fsync 2>/dev/null; echo at=$i.; done";

let scenes: readonly [QemuScene, QemuScene];
let hosts: readonly [Runtime, Runtime];
let request: LaunchRequest;

before(async () => {
  scenes = [await createQemuScene(), await createQemuScene()];
  const [first, second] = scenes;
  hosts = [(await first.startRuntime()).runtime, (await second.startRuntime()).runtime];
  const path = join(scenes[0].root, "disk.raw");
  await writeFile(path, "");
  await truncate(path, 8 * MEBIBYTE);
  const image = { ...(await testImage()), disk: { path, format: "raw", firmware: "bios" } as const };
  request = launchRequest(image, {
    diskCopies: 2,
    onNodeLoss: "hold",
    rootDisk: "persistent",
    network: { kind: "user", ports: [], egress: false },
    disks: [{ name: "data", sizeBytes: 16 * MEBIBYTE, kind: "persistent" }],
  });
});

after(() => Promise.all((scenes ?? []).map((scene) => scene.end())));

async function boot(host: Runtime, hasDisks: boolean): Promise<Machine> {
  const machine = await host.launch({ ...request, instanceId: randomUUID(), hasDisks }, never);
  assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
  return machine;
}

/** From the beginning of a disk whose process was killed. */
async function readNumber(path: string): Promise<number> {
  const target = join(scenes[0].root, "number");
  const args = ["dd", "-U", "-O", "raw", "bs=512", "count=1", `if=${path}`, `of=${target}`];
  await runCommandOrThrow({ command: findTool("qemu-img", testTools), args, timeoutMs: 60_000 });
  return Number((await readFile(target, "utf8")).slice(0, 8));
}

/** The connections to the host that keeps the copy. */
class Network {
  readonly #host: Runtime;
  readonly #connections = new Set<Duplex>();
  #isDown = false;
  /** Attempts since it is down. */
  refusals = 0;

  constructor(host: Runtime) {
    this.#host = host;
  }

  readonly connect = async (channel: number): Promise<Duplex> => {
    if (this.#isDown) throw new Error(`the host cannot be reached, ${++this.refusals}`);
    const connection = await this.#host.openCopy(request.vmId, channel);
    this.#connections.add(connection);
    return connection;
  };

  set isDown(isDown: boolean) {
    this.#isDown = isDown;
    if (isDown) for (const connection of this.#connections) connection.destroy();
  }
}

describe("a copy of a VM's disks", () => {
  it("has every write that the guest saw completed, whatever ended, and the guest can continue without it", async () => {
    const [here, there] = hosts;
    const { vmId } = request;
    const machine = await boot(here, false);
    await runInGuest(here, machine, "echo before >/dev/vda; sync");
    const disksBefore = (await machine.usage()).disks;
    await there.keepCopy({ ...request, hasDisks: false, epoch: 7 }, never);
    const network = new Network(there);
    await machine.diskCopy.begin(7, network.connect, never);

    await using console = await machine.console(never);
    await console.write(Buffer.from(`${COUNT}\n`));
    const written = async (): Promise<number> =>
      Math.max(0, ...[...(await logTextOf(hosts[0], vmId)).matchAll(/at=(\d+)\./g)].map(([, count]) => Number(count)));
    await waitFor("the guest to write", async () => (await written()) > 3);
    network.isDown = true;
    // The console may still show a write that was completed before.
    await waitFor("the guest to need the other host", () => network.refusals > 10);
    const reached = await written();
    await waitFor("more attempts to reach it", () => network.refusals > 20);
    assert.equal(await written(), reached, "writes wait for the other host");
    network.isDown = false;
    await waitFor("the guest to write again", async () => (await written()) > reached + 3);

    await here.stop();
    hosts = [(await scenes[0].startRuntime()).runtime, there];
    const [recovered] = await hosts[0].recover();
    assert.ok(recovered?.kind === "running");
    const { machine: adopted } = recovered;
    const begun = await written();
    await adopted.diskCopy.begin(7, network.connect, never);
    await waitFor("the guest to write for the next daemon", async () => (await written()) > begun + 3);
    const { disks } = await adopted.usage();
    assert.deepEqual([disks.length, disksBefore.length], [2, 2], "the disks are still known");

    process.kill(adopted.pid ?? 0, "SIGKILL");
    await exitOf(adopted);
    const acknowledged = await written();
    const copied = await readNumber(join(scenes[1].vmsDir, vmId, "guest", "disk-data.qcow2"));
    assert.ok(copied === acknowledged || copied === acknowledged + 1, `${acknowledged} written, ${copied} copied`);

    // The VM got another disk before it starts from the copy. Then the first host gets the next one, and cannot be
    // reached any more.
    await hosts[0].remove(vmId);
    const added = { name: "more", sizeBytes: MEBIBYTE, kind: "persistent" } as const;
    request = { ...request, spec: { ...request.spec, disks: [...request.spec.disks, added] } };
    const second = await boot(there, true);
    assert.match(await runInGuest(there, second, "echo; head -n 1 /dev/vda; ls /dev/vd?"), /^before\r\n.*\/dev\/vdc/ms);
    await hosts[0].keepCopy({ ...request, hasDisks: false, epoch: 8 }, never);
    const back = new Network(hosts[0]);
    await second.diskCopy.begin(8, back.connect, never);
    back.isDown = true;
    const writing = runInGuest(there, second, "echo alone >/dev/vda; sync");
    await waitFor("the guest to need the other host", () => back.refusals > 0);
    await second.diskCopy.end();
    await writing;
    await second.shutdown({ timeoutMs: 0, force: true });
  });
});
