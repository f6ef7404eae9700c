/** CPU of the real QEMU, relay and qemu-nbd for small writes over loopback. An NBD client plays the guest, and does not count. */
import assert from "node:assert/strict";
import { randomBytes, randomInt } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readProcessStat } from "#process/identity.ts";
import { openCopySession } from "#disks/protocol/copy-session.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { type CopyHost, createCopyScene, DISK } from "#test/support/copy-scene.ts";
import { never } from "#test/support/qemu-scene.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";
import { succeeds } from "#base/waiting.ts";
import { readBaseline } from "#disks/qemu/baseline-file.ts";
import { waitFor } from "#test/support/wait-for.ts";

const BLOCK_BYTES = 4096;
const REGION_BLOCKS = 16;
const ROUNDS = 7;
const WRITES_PER_ROUND = 1_600;
const BLOCK_COUNT = WRITES_PER_ROUND * REGION_BLOCKS;
const HOT_BLOCKS = 4096;
const TICK_US = 10_000;

interface Pattern {
  /** This many writes are under way at a time. */
  readonly depth: number;
  /** Each write follows the one before it, and is synced, as in the log of a database. */
  readonly isLog: boolean;
  /** Each write is the first to its region since the activity log was renewed, as with random writes to a huge disk. */
  readonly isFirst?: boolean;
}

const PATTERNS: Readonly<Record<string, Pattern>> = {
  "1 at a time": { depth: 1, isLog: false },
  "16 at a time": { depth: 16, isLog: false },
  "appended and synced": { depth: 1, isLog: true },
  "each to a new region": { depth: 1, isLog: false, isFirst: true },
};
const clock = createSystemClock({ keepsAlive: true });

/** The peer is the same mirror to the same server, to which QEMU itself connects with TLS. */
export async function benchDiskCopyCpu(): Promise<BenchmarkRow[]> {
  await using ours = await createCopyScene(BLOCK_COUNT * BLOCK_BYTES);
  await using direct = await createCopyScene(BLOCK_COUNT * BLOCK_BYTES);
  for (const { hosts } of [ours, direct]) {
    const guest = await hosts[0].startGuest();
    const piece = randomBytes(WRITES_PER_ROUND * BLOCK_BYTES);
    for (let index = 0; index < REGION_BLOCKS; index++) await guest.write(index * piece.length, piece);
    await hosts[1].keep(2);
  }
  await ours.hosts[0].mirror.begin(ours.hosts[1].route, {}, never);
  await mirrorDirectly(direct.hosts[0], direct.hosts[1]);

  const rows: BenchmarkRow[] = [];
  for (const [name, pattern] of Object.entries(PATTERNS)) {
    const rounds: { readonly relayed: number; readonly plain: number }[] = [];
    for (let round = 0; round <= ROUNDS; round++) {
      // The log of a database keeps reaching new regions, too.
      if (pattern.isFirst === true || pattern.isLog) await renewLog(ours.hosts[0]);
      rounds.push({
        relayed: await cpuPerWriteUs(ours.hosts, pattern),
        plain: await cpuPerWriteUs(direct.hosts, pattern),
      });
    }
    // The relay compiles its code in the first round.
    const summarize = (measure: (round: (typeof rounds)[number]) => number) => ({
      interval: bootstrap(rounds.slice(1).map(measure), median),
      observations: ROUNDS,
    });
    const what = `CPU per 4 KiB write over a direct mirror with TLS, ${name}`;
    rows.push(
      { what, unit: "×", budget: speedBudget({ atMost: 1.4 }), ...summarize(({ relayed, plain }) => relayed / plain) },
      { what: "  the direct mirror", unit: "µs", budget: undefined, ...summarize(({ plain }) => plain) },
    );
  }
  return rows;
}

async function cpuPerWriteUs(
  [owner, keeper]: readonly [CopyHost, CopyHost, CopyHost],
  { depth, isLog, isFirst = false }: Pattern,
): Promise<number> {
  const helpers = await Promise.all([owner.helperProcess(), keeper.helperProcess()]);
  const pids = [owner.qemu.process.pid, ...helpers.flatMap((identity) => identity?.pid ?? [])];
  const readTicks = (): number => pids.reduce((sum, pid) => sum + cpuTicksOf(pid), 0);
  async function write(): Promise<void> {
    for (let done = 0; done < WRITES_PER_ROUND / depth; done++) {
      const block = isFirst ? done * REGION_BLOCKS : isLog ? done : randomInt(HOT_BLOCKS);
      await owner.qemu.guest.write(block * BLOCK_BYTES, randomBytes(BLOCK_BYTES));
      if (isLog) await owner.qemu.guest.flush();
    }
  }
  const before = readTicks();
  await Promise.all(Array.from({ length: depth }, write));
  return ((readTicks() - before) * TICK_US) / WRITES_PER_ROUND;
}

async function renewLog({ mirror, files }: CopyHost): Promise<void> {
  await mirror.withoutLog(async () => {});
  const over = new AbortController();
  const keeping = succeeds(mirror.keep(over.signal));
  await waitFor("a new log", async () => (await readBaseline(files.directory)) !== undefined);
  over.abort();
  await keeping;
}

/** It includes threads that have ended. */
function cpuTicksOf(pid: number): number {
  const { userTicks, systemTicks } = readProcessStat(pid) ?? assert.fail(`process ${pid} has ended`);
  return userTicks + systemTicks;
}

async function mirrorDirectly({ qemu: { execute }, files }: CopyHost, keeper: CopyHost): Promise<void> {
  using session = openCopySession(keeper.route, clock, never);
  const { ticket = assert.fail("there is no ticket") } = await session.ask({
    kind: "ticket",
    disk: DISK.name,
    sizeBytes: 0,
  });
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
