/**
 * What it costs to read the calls of guests: CPU time and memory, and the rate of pgbench and of a bulk copy. Namespaces
 * stand in for machines and guests. Needs root, and Debian's package postgresql.
 *
 * The kernel copies packets in the time of their sender, so that part of the cost shows only in the rates.
 */
import { readdirSync, readFileSync } from "node:fs";
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { succeeds } from "#base/waiting.ts";
import { findTool } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { type CallScene, createCallScene, findCallPrograms } from "#test/support/call-scene.ts";
import { WEB_PORT } from "#test/support/lab-calls.ts";
import { labTools, runIn } from "#test/support/network-lab.ts";
import { aNetwork, type SceneGuest } from "#test/support/network-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type Budget, countBudget, memoryBudget, speedBudget } from "./budget.ts";
import { readCpuSeconds } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const BLOCKS = Number(process.env["BLIXARD_BENCH_BLOCKS"] ?? 7);
const CLIENTS = 4;
const QUERIES = 40_000;
const REQUESTS = 500;
const COPY_BYTES = 2 ** 31;
const COPY_PORT = 9000;
const MIB = 2 ** 20;
const AS_NOBODY = ["--reuid=65534", "--regid=65534", "--clear-groups"];

interface Block {
  readonly queriesPerSecond: number;
  readonly bytesPerSecond: number;
}

export async function benchCalls(): Promise<BenchmarkRow[]> {
  await using scene = await createCallScene(2);
  await scene.change({ networks: { shop: aNetwork() } });
  const [web, db] = await Array.fromAsync(scene.nodes, (node, index) =>
    scene.addProgram(`vm-${index}`, node, { address: `10.9.0.1${index}` }),
  );
  if (web === undefined || db === undefined) throw new Error("the scene needs two nodes");
  await using postgres = await startPostgres(db);
  await db.call("pour", { address: db.address, port: COPY_PORT });
  const pgbench = (...args: string[]) =>
    runIn(web.path, [join(postgres.programs, "pgbench"), "-h", db.address, "-U", "bench", ...args, "postgres"]);
  await waitFor("the database", () => succeeds(pgbench("--initialize")));
  const query = () =>
    pgbench("--select-only", "--no-vacuum", `--client=${CLIENTS}`, `--transactions=${QUERIES / CLIENTS}`);
  const copy = () => web.call("drain", { address: db.address, port: COPY_PORT, bytes: COPY_BYTES });
  const measure = async (): Promise<Block> => ({
    queriesPerSecond: await rateOf(QUERIES, query),
    bytesPerSecond: await rateOf(COPY_BYTES, copy),
  });

  const pairs: { readonly read: Block; readonly unread: Block }[] = [];
  const costs: Awaited<ReturnType<typeof measureCost>>[] = [];
  const shares: number[] = [];
  const beside = { url: `http://${db.address}:${WEB_PORT}/beside`, times: REQUESTS };
  for (let block = 0; block < BLOCKS; block++) {
    scene.setRead("default", true);
    await settle(scene, web, db);
    // Each block has a new reader, which must first compile its code.
    await query();
    costs.push(await measureCost(scene, query, () => settle(scene, web, db)));
    const read = await measure();
    shares.push(
      await measureShare(
        scene,
        () => Promise.all([copy(), web.call("makeCall", beside)]),
        () => settle(scene, web, db),
      ),
    );
    scene.setRead("default", false);
    await waitFor("the end of the readers", () => findCallPrograms().length === 0);
    pairs.push({ read, unread: await measure() });
  }
  const ratios = (figure: keyof Block) => pairs.map(({ read, unread }) => read[figure] / unread[figure]);
  return [
    rowOf(
      "CPU of a node's capture, reader and daemon for each call",
      "µs",
      costs.map(({ cpuUs }) => cpuUs),
      speedBudget({ atMost: 10 }),
    ),
    rowOf(
      "memory of a node's reader, capture and ring",
      "MiB",
      costs.map(({ memoryMib }) => memoryMib),
      memoryBudget(64),
    ),
    once(
      "queries that were neither counted nor reported as lost",
      "",
      Math.max(...costs.map(({ missed }) => missed)),
      countBudget(0),
    ),
    rowOf(
      "share of the queries that were counted",
      "×",
      costs.map(({ share }) => share),
    ),
    rowOf(
      "pgbench without the reader",
      "1/s",
      pairs.map(({ unread }) => unread.queriesPerSecond),
    ),
    rowOf("  its rate with the reader", "×", ratios("queriesPerSecond"), speedBudget({ atLeast: 0.95 })),
    rowOf(
      "a bulk copy without the reader",
      "MiB/s",
      pairs.map(({ unread }) => unread.bytesPerSecond / MIB),
    ),
    rowOf("  its rate with the reader", "×", ratios("bytesPerSecond"), speedBudget({ atLeast: 0.95 })),
    rowOf("  share of the requests beside it that were counted", "×", shares),
  ];
}

function rowOf(what: string, unit: string, values: readonly number[], budget?: Budget): BenchmarkRow {
  return { what, unit, interval: bootstrap(values, median), budget, observations: values.length };
}

async function rateOf(amount: number, work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (amount * 1000) / (performance.now() - startMs);
}

/** Resolves when both nodes have counted a new request, and so all calls before it. */
async function settle({ batches }: CallScene, ...guests: readonly [SceneGuest, SceneGuest]): Promise<void> {
  const known = batches.length;
  await waitFor("the readers", async () => {
    for (const [from, to] of [guests, guests.toReversed()])
      await from?.call("makeCall", { url: `http://${to?.address}:${WEB_PORT}/` });
    const nodeIds = batches.slice(known).filter(({ counted }) => counted.some(({ link }) => link.protocol === "http"));
    // The first report may have begun before this.
    return (
      [...Map.groupBy(nodeIds, ({ nodeId }) => nodeId).values()].filter(({ length }) => length > 1).length ===
      guests.length
    );
  });
}

function countOf({ batches }: CallScene, beginning: string): number {
  const rows = batches.flatMap(({ counted }) => counted).filter(({ operation }) => operation.startsWith(beginning));
  return rows.reduce((sum, { calls }) => sum + calls, 0);
}

async function measureShare(
  scene: CallScene,
  work: () => Promise<unknown>,
  whenCounted: () => Promise<void>,
): Promise<number> {
  await work();
  await whenCounted();
  return countOf(scene, "GET /beside") / REQUESTS;
}

/** Both nodes read each query, so the figures are those of one of them. */
async function measureCost(scene: CallScene, query: () => Promise<unknown>, whenCounted: () => Promise<void>) {
  const pids = findCallPrograms().map(({ pid }) => pid);
  const cpuSeconds = async () =>
    (await Array.fromAsync([process.pid, ...pids], readCpuSeconds)).reduce((sum, each) => sum + each);
  await whenCounted();
  scene.batches.splice(0);
  const before = await cpuSeconds();
  await query();
  const usedSeconds = (await cpuSeconds()) - before;
  await whenCounted();
  const calls = countOf(scene, "SELECT abalance");
  const nodeCount = scene.nodes.length;
  return {
    cpuUs: (usedSeconds * 1e6) / calls / nodeCount,
    memoryMib: pids.reduce((sum, pid) => sum + readOwnBytes(pid), 0) / MIB / nodeCount,
    share: calls / QUERIES,
    missed: scene.batches.some(({ losses }) => losses > 0) ? 0 : Math.abs(QUERIES - calls),
  };
}

/** The code of Node.js is left out, because the daemon has it in memory anyway. The ring counts as a file. */
function readOwnBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const isNode = /^Name:\s(node|MainThread)/m.test(status);
  return Number(new RegExp(`^${isNode ? "RssAnon" : "VmRSS"}:\\s*(\\d+)`, "m").exec(status)?.[1]) * 1024;
}

async function startPostgres(guest: SceneGuest) {
  await using all = new AsyncDisposableStack();
  const root = "/usr/lib/postgresql";
  const programs = join(root, readdirSync(root).at(-1) ?? "", "bin");
  const directory = await mkdtemp(join(tmpdir(), "blixard-calls-"));
  all.defer(() => rm(directory, { recursive: true, force: true }));
  await chmod(directory, 0o777);
  const data = join(directory, "data");
  await runIn(guest.path, ["setpriv", ...AS_NOBODY, join(programs, "initdb"), "--no-sync", "--username=bench", data]);
  await writeFile(join(data, "pg_hba.conf"), "host all all all trust\n");
  const settings = ["listen_addresses=*", "unix_socket_directories=", "fsync=off"].flatMap((setting) => [
    "-c",
    setting,
  ]);
  const server = await spawnProcess({
    command: findTool("nsenter", labTools),
    args: [
      `--net=${guest.path}`,
      "setpriv",
      ...AS_NOBODY,
      "--pdeathsig=QUIT",
      join(programs, "postgres"),
      "-D",
      data,
      ...settings,
    ],
  });
  all.defer(async () => {
    server.kill("SIGINT");
    await server.exited;
  });
  const kept = all.move();
  return { programs, [Symbol.asyncDispose]: () => kept.disposeAsync() };
}
