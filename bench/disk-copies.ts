/**
 * Copies of disks, with the real QEMU, relay and qemu-nbd over loopback. `BLIXARD_BENCH_DISK_MIB` is the amount of data
 * (default 1024), of which a hundredth changes, in single blocks of 4 KiB. Except for the move, an NBD client plays the guest.
 */
import assert from "node:assert/strict";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { Socket } from "node:net";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { NbdClient } from "#nbd/nbd-client.ts";
import { readProcessStat } from "#process/identity.ts";
import { openCopySession } from "#runtime/qemu/copy/copy-session.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { type CopyHost, createCopyScene, DISK } from "#test/support/copy-scene.ts";
import { createQemuScene, launchRequest, never, nextEvent, runInGuest, testImage } from "#test/support/qemu-scene.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const MEBIBYTE = 2 ** 20;
const DATA_MIB = Number(process.env["BLIXARD_BENCH_DISK_MIB"] ?? 1024);
const BLOCK_BYTES = 4096;
const BLOCK_COUNT = (DATA_MIB * MEBIBYTE) / BLOCK_BYTES;
const RESTARTS = 6;
const CPU_ROUNDS = 7;
const WRITES_PER_ROUND = 3_000;
const clock = createSystemClock({ keepsAlive: true });

export async function benchDiskCopies(): Promise<BenchmarkRow[]> {
  return [...(await measureCatchUp()), await measureCpu(), ...(await measureMove())];
}

async function writeBlocks(guest: NbdClient, count: number, blockCount = BLOCK_COUNT): Promise<void> {
  for (let done = 0; done < count; done++)
    await guest.write(randomInt(blockCount) * BLOCK_BYTES, randomBytes(BLOCK_BYTES));
  await guest.flush();
}

async function measureCatchUp(): Promise<BenchmarkRow[]> {
  await using scene = await createCopyScene(DATA_MIB * MEBIBYTE);
  const [first, second] = scene.hosts;
  const rows: BenchmarkRow[] = [];
  let epoch = 1;
  async function catchUp(what: string, owner: CopyHost, keeper: CopyHost, atMost?: number): Promise<void> {
    await writeBlocks(owner.qemu.guest, BLOCK_COUNT / 100);
    const startMs = performance.now();
    await keeper.keep(++epoch);
    const sentMib = (await owner.mirror.begin(keeper.route, {}, never)) / MEBIBYTE;
    rows.push(once(`sent ${what}`, "MiB", sentMib, atMost === undefined ? undefined : { atMost }));
    rows.push(once("  until it is complete", "s", (performance.now() - startMs) / 1000));
  }
  const guest = await first.startGuest();
  for (let mib = 0; mib < DATA_MIB; mib++) await guest.write(mib * MEBIBYTE, randomBytes(MEBIBYTE));
  await catchUp(`for the first copy of ${DATA_MIB} MiB`, first, second);
  await first.killGuest();
  await first.startGuest();
  await catchUp("after a reboot", first, second, DATA_MIB / 20);
  await second.crash();
  await first.mirror.end();
  await catchUp("when the copy's node returns", first, second, DATA_MIB / 20);
  await first.crash();
  await second.startGuest();
  await catchUp("when the old node returns after a failover", second, first, DATA_MIB / 20);
  return [...rows, await measureStall(second, first)];
}

async function measureStall(owner: CopyHost, keeper: CopyHost): Promise<BenchmarkRow> {
  const over = new AbortController();
  let longestMs = 0;
  const writing = (async () => {
    while (!over.signal.aborted) {
      const startMs = performance.now();
      await writeBlocks(owner.qemu.guest, 1);
      longestMs = Math.max(longestMs, performance.now() - startMs);
      await clock.delay(5);
    }
  })();
  for (let round = 0; round < RESTARTS; round++) {
    const host = round % 2 === 0 ? owner : keeper;
    host.stopDaemon();
    await clock.delay(2_000);
    await host.startDaemon();
    await owner.mirror.begin(keeper.route, { isComplete: true }, never);
  }
  over.abort();
  await writing;
  return once("longest write while either daemon restarts", "ms", longestMs, { atMost: 1000 });
}

/** The peer is the same mirror to the same server, to which QEMU itself connects with TLS. */
async function measureCpu(): Promise<BenchmarkRow> {
  const blockCount = 4096;
  await using ours = await createCopyScene(blockCount * BLOCK_BYTES);
  await using direct = await createCopyScene(blockCount * BLOCK_BYTES);
  for (const { hosts } of [ours, direct]) {
    await (await hosts[0].startGuest()).write(0, randomBytes(blockCount * BLOCK_BYTES));
    await hosts[1].keep(2);
  }
  await ours.hosts[0].mirror.begin(ours.hosts[1].route, {}, never);
  await mirrorDirectly(...direct.hosts);

  async function cpuOfRound([owner, keeper]: readonly [CopyHost, CopyHost]): Promise<number> {
    const helpers = await Promise.all([owner.helperProcess(), keeper.helperProcess()]);
    const pids = [owner.qemu.process.pid, ...helpers.flatMap((identity) => identity?.pid ?? [])];
    // It includes threads that have ended.
    const readTicks = (): number => pids.reduce((sum, pid) => sum + cpuTicksOf(pid), 0);
    const before = readTicks();
    await writeBlocks(owner.qemu.guest, WRITES_PER_ROUND, blockCount);
    return readTicks() - before;
  }
  const ratios: number[] = [];
  for (let round = 0; round <= CPU_ROUNDS; round++)
    ratios.push((await cpuOfRound(ours.hosts)) / (await cpuOfRound(direct.hosts)));
  const what = "CPU per 4 KiB write over a direct mirror with TLS";
  return {
    what,
    unit: "×",
    interval: bootstrap(ratios.slice(1), median),
    budget: { atMost: 1.2 },
    observations: CPU_ROUNDS,
  };
}

function cpuTicksOf(pid: number): number {
  const { userTicks, systemTicks } = readProcessStat(pid) ?? assert.fail(`process ${pid} has ended`);
  return userTicks + systemTicks;
}

async function mirrorDirectly({ qemu: { execute }, files }: CopyHost, keeper: CopyHost): Promise<void> {
  using session = openCopySession(keeper.route, clock, never);
  const { ticket = assert.fail("there is no ticket") } = await session.ask({ kind: "ticket", disk: DISK.name });
  const dir = join(files.directory.root, "direct");
  await mkdir(dir);
  await writeFile(join(dir, "keys.psk"), `blixard:${ticket.key}\n`);
  await execute("object-add", { "qom-type": "tls-creds-psk", id: "tls", endpoint: "client", username: "blixard", dir });
  const server = { type: "inet", host: keeper.route.host, port: String(ticket.port) };
  await execute("blockdev-add", { driver: "nbd", "node-name": "direct", server, "tls-creds": "tls" });
  await execute("blockdev-mirror", {
    "job-id": "direct",
    device: DISK.node,
    target: "direct",
    sync: "none",
    "copy-mode": "write-blocking",
  });
}

/** That the store calls a copy complete all the time is tested in `test/simulation/disk-copy.test.ts`. */
async function measureMove(): Promise<BenchmarkRow[]> {
  const scenes = [await createQemuScene(), await createQemuScene()] as const;
  try {
    const [{ runtime: here }, { runtime: there }] = [await scenes[0].startRuntime(), await scenes[1].startRuntime()];
    const disks = [{ name: "data", sizeBytes: DATA_MIB * MEBIBYTE, kind: "persistent" }] as const;
    const request = launchRequest(await testImage(), { diskCopies: 2, onNodeLoss: "hold", disks });
    const { vmId, spec } = request;
    const routeTo = (host: typeof here, epoch: number) => ({
      epoch,
      nodeId: "",
      host: "127.0.0.1",
      connect: () => host.openCopy(vmId),
    });
    const machine = await here.launch(request, never);
    await nextEvent(machine.events[Symbol.asyncIterator]());
    const fill = `for i in $(seq 0 ${DATA_MIB - 1}); do dd if=/tmp/some of=/dev/vda bs=1M seek=$i oflag=direct; done 2>/dev/null`;
    await runInGuest(here, machine, `head -c ${MEBIBYTE} /dev/urandom >/tmp/some; ${fill}`);
    await there.keepCopy({ ...request, epoch: 2 }, never);
    await machine.diskCopy.begin(routeTo(there, 2), {}, never);

    const arriving = { ...request, instanceId: randomUUID(), hasDisks: true, arriving: machine.migration.state };
    const moved = await there.launch(arriving, never);
    await moved.diskCopy.prepare();
    const opened: Duplex[] = [];
    async function connect(channel: number) {
      const socket = await moved.migration.openArrival(channel);
      opened.push(socket);
      return socket;
    }
    await machine.migration.send(connect, never, { hasCopy: true });
    await there.closeCopy(vmId);
    await moved.diskCopy.takeOver(3);
    await moved.migration.arrive();
    await machine.shutdown({ timeoutMs: 0, force: true });
    await here.keepCopy({ ...request, hasDisks: true, epoch: 3 }, never);
    const caughtUpBytes = await moved.diskCopy.begin(routeTo(here, 3), { isComplete: true }, never);
    assert.deepEqual(await moved.diskCopy.scrub({ isUrgent: true }, never), []);
    await moved.shutdown({ timeoutMs: 0, force: true });
    await here.remove(vmId);
    const sentMib =
      opened.reduce((sum, socket) => sum + (socket instanceof Socket ? socket.bytesWritten : NaN), caughtUpBytes) /
      MEBIBYTE;
    return [
      once("sent for a move to the copy's node (budget: the memory)", "MiB", sentMib, {
        atMost: spec.memoryBytes / MEBIBYTE,
      }),
    ];
  } finally {
    await Promise.all(scenes.map((scene) => scene.end()));
  }
}
