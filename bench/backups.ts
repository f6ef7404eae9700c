/**
 * Backups of a running guest to a folder, paired with `restic backup` of the file of its disk. Both encrypt and compress.
 * A backup is measured from the request to the runtime until the disks are let go, including the start of its worker.
 *
 * It needs restic, and free space of three times the size. `BLIXARD_BENCH_BACKUP_MIB` changes the size.
 */
import { randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { connectNbd } from "#nbd/nbd-client.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { LaunchRequest, Runtime } from "#runtime/runtime.ts";
import { backUpReading, call, folderTarget, workerArchive } from "#test/support/archive-scene.ts";
import { createQemuScene, launchRequest, never, nextEvent, runInGuest, testImage } from "#test/support/qemu-scene.ts";
import { type Budget, speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";

const MEBIBYTE = 2 ** 20;
const SIZE_MIB = Number(process.env["BLIXARD_BENCH_BACKUP_MIB"] ?? 4096);
const ROUNDS = 3;
const PLACES = 10;
const PLACE_MIB = 4;

interface Pair {
  readonly ownSeconds: number;
  readonly resticSeconds: number;
}

export async function benchBackups(): Promise<BenchmarkRow[]> {
  await using cleanUp = new AsyncDisposableStack();
  const scene = cleanUp.adopt(await createQemuScene(), (created) => created.end());
  const { runtime } = await scene.startRuntime();
  const disks = [{ name: "data", sizeBytes: SIZE_MIB * MEBIBYTE, kind: "persistent" }] as const;
  const request = launchRequest(await testImage(), { onNodeLoss: "hold", disks });
  const { vmId, image } = request;
  await fillDisk(runtime, request);
  const machine = await runtime.launch(request, never);
  await nextEvent(machine.events[Symbol.asyncIterator]());

  const archive = workerArchive({
    entry: join(import.meta.dirname, "../dist/backup-worker.js"),
  });
  const [folder, repository] = [join(scene.root, "target"), join(scene.root, "restic")];
  const environment = {
    PATH: process.env["PATH"],
    HOME: scene.root,
    RESTIC_PASSWORD: "bench",
    RESTIC_REPOSITORY: repository,
  };
  const restic = (...args: string[]): Promise<string> =>
    runCommandOrThrow({
      command: "/usr/bin/env",
      args: ["restic", "--quiet", ...args],
      environment,
      timeoutMs: 3_600_000,
    });

  async function measurePair(round: number, backupId: string): Promise<Pair> {
    async function own(): Promise<void> {
      await using reading = await runtime.backups.read(
        { vmId, image, tracking: { series: `${round}`, backupId } },
        never,
      );
      await backUpReading(archive, folderTarget(folder), backupId, reading);
    }
    const other = (): Promise<string> => restic("backup", join(scene.vmsDir, vmId, "guest", "disk-data.qcow2"));
    if (round % 2 === 0) return { ownSeconds: await secondsOf(own), resticSeconds: await secondsOf(other) };
    return { resticSeconds: await secondsOf(other), ownSeconds: await secondsOf(own) };
  }

  const [first, next]: [Pair[], Pair[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    await archive.prepare(folderTarget(folder), call);
    await restic("init");
    first.push(await measurePair(round, "first"));
    for (let place = 0; place < PLACES; place++) {
      // Not at the border of a chunk.
      const seek = 2 * Math.floor((place * SIZE_MIB) / PLACES / 2) + 1;
      const write = `dd if=/dev/urandom of=/dev/sda bs=1M count=${PLACE_MIB} seek=${seek} conv=fsync`;
      const output = await runInGuest(runtime, machine, `${write}; echo status=$?`);
      if (!output.includes("status=0")) throw new Error(`the guest could not write: ${output}`);
    }
    next.push(await measurePair(round, "next"));
    for (const path of [folder, repository]) await rm(path, { recursive: true });
  }
  return [
    ...rowsOf(`first backup of ${SIZE_MIB} MiB`, first, speedBudget({ atMost: 1.5 })),
    ...rowsOf(`next backup, after ${PLACES * PLACE_MIB} MiB have changed`, next, speedBudget({ atMost: 0.2 })),
  ];
}

/** Half of each page is random, and half is text, so the data is compressed to about half. */
async function fillDisk(runtime: Runtime, request: LaunchRequest): Promise<void> {
  const sizeBytes = SIZE_MIB * MEBIBYTE;
  await using restore = await runtime.backups.restore(
    { ...request, parts: [{ name: "data", kind: "disk", sizeBytes }], dataBytes: sizeBytes },
    never,
  );
  const to = restore.parts[0]?.to;
  if (to?.kind !== "nbd") throw new Error("the disk is not served");
  using disk = await connectNbd(connect(to.socketPath), to.exportName);
  for (let offset = 0; offset < sizeBytes; offset += MEBIBYTE) {
    const data = randomBytes(MEBIBYTE);
    for (let page = 0; page < MEBIBYTE; page += 8192) data.fill(`row ${offset + page} of a table; `, page, page + 4096);
    await disk.write(offset, data);
  }
  await disk.flush();
  await restore.commit();
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (performance.now() - startMs) / 1000;
}

function rowsOf(what: string, pairs: readonly Pair[], budget: Budget): BenchmarkRow[] {
  const median = (valueOf: (pair: Pair) => number) => ({
    interval: bootstrap(pairs, (sample) => quantile(sample.map(valueOf), 0.5)),
    observations: pairs.length,
  });
  return [
    { what, unit: "s", budget: undefined, ...median(({ ownSeconds }) => ownSeconds) },
    {
      what: `${what}, over restic's`,
      unit: "×",
      budget,
      ...median(({ ownSeconds, resticSeconds }) => ownSeconds / resticSeconds),
    },
  ];
}
