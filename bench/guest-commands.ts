/** Measures commands and files through the guest's agent, in turns with the same through SSH. */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { connect } from "#sdk/main.ts";
import { pidsMentioning, TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import { readCpuSeconds } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const COMMAND_ROUNDS = 10;
/** SSH needs a minute for each. */
const COPY_ROUNDS = Number(process.env["BLIXARD_BENCH_COPIES"] ?? 3);
const COPY_BYTES = 64 * 2 ** 20;
const AT_ONCE = 64;

interface Cost {
  readonly ms: number;
  /** Of QEMU. */
  readonly cpuMs: number;
}

type Pair = readonly [agent: Cost, ssh: Cost];

export async function benchGuestCommands(): Promise<BenchmarkRow[]> {
  await using nodes = new AsyncDisposableStack();
  const guest = await startGuest(nodes);
  await using blixard = await connect({ dataDir: guest.node.dataDirectory });
  const vm = await blixard.getVm("bench");

  async function run(command: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await vm.run(command);
    if (exitCode !== 0) throw new Error(stderr);
  }

  const commands: Pair[] = [];
  // The first round warms up.
  for (let round = 0; round <= COMMAND_ROUNDS; round++) {
    const byAgent = await guest.measure(() => run(["true"]));
    const pair = [byAgent, await guest.measure(() => guest.cli("vm", "exec", "bench", "--ssh", "--", "true"))] as const;
    if (round > 0) commands.push(pair);
  }
  const together = await guest.measure(() => Promise.all(Array.from({ length: AT_ONCE }, () => run(["true"]))));

  const [file, back] = [join(guest.node.directory, "file"), join(guest.node.directory, "back")];
  const content = randomBytes(COPY_BYTES);
  await writeFile(file, content);
  const [inward, outward]: [Pair[], Pair[]] = [[], []];
  for (let round = 0; round < COPY_ROUNDS; round++) {
    const copy = async (options: readonly string[]) => {
      const sent = await guest.measure(() => guest.cli("vm", "cp", ...options, file, "bench:/tmp/file"));
      const received = await guest.measure(() => guest.cli("vm", "cp", ...options, "bench:/tmp/file", back));
      if (!content.equals(await readFile(back))) throw new Error("the file has changed on its way");
      await guest.cli("vm", "exec", "bench", "--", "rm", "/tmp/file");
      return { sent, received };
    };
    const [byAgent, byOther] = [await copy([]), await copy(["--ssh"])];
    inward.push([byAgent.sent, byOther.sent]);
    outward.push([byAgent.received, byOther.received]);
  }
  return [
    ...rowsOf("run `true` by API", commands, "ms", 1 / 10),
    ...rowsOf("QEMU's CPU time for it", commands, "cpuMs", 1 / 10),
    once(`${AT_ONCE} of them at once`, "ms", together.ms),
    ...rowsOf("copy 64 MiB in", inward, "ms", 0.333),
    ...rowsOf("QEMU's CPU time for it", inward, "cpuMs"),
    ...rowsOf("copy 64 MiB out", outward, "ms", 0.333),
    ...rowsOf("QEMU's CPU time for it", outward, "cpuMs"),
  ];
}

/** A node with a VM of the demo image. */
async function startGuest(nodes: AsyncDisposableStack) {
  const node = nodes.use(await TestNode.prepare());
  await node.startDaemon();
  const cli = async (...words: string[]): Promise<string> =>
    (await promisify(execFile)(node.launcher, ["--data-dir", node.dataDirectory, ...words])).stdout;
  await cli("image", "import", "demo");
  const created = await cli("vm", "create", "bench", "--image", "demo", "--memory", "512MiB", "--wait", "-o", "json");
  const pids = await pidsMentioning((JSON.parse(created) as { vm: { id: string } }).vm.id);
  const readCpuMs = async (): Promise<number> =>
    (await Promise.all(pids.map(readCpuSeconds))).reduce((sum, seconds) => sum + seconds * 1000, 0);
  return {
    node,
    cli,
    async measure(work: () => Promise<unknown>): Promise<Cost> {
      const [cpuMs, startMs] = [await readCpuMs(), performance.now()];
      await work();
      const ms = performance.now() - startMs;
      return { ms, cpuMs: (await readCpuMs()) - cpuMs };
    },
  };
}

function rowsOf(what: string, pairs: readonly Pair[], figure: keyof Cost, atMost?: number): BenchmarkRow[] {
  const agent = (sample: readonly Pair[]): number => median(sample.map(([cost]) => cost[figure]));
  const ssh = (sample: readonly Pair[]): number => median(sample.map(([, cost]) => cost[figure]));
  const row = { observations: pairs.length, unit: "ms", budget: undefined };
  const ratio = bootstrap(pairs, (sample) => agent(sample) / ssh(sample));
  return [
    { ...row, what: `${what}, p50`, interval: bootstrap(pairs, agent) },
    { ...row, what: "  by SSH", interval: bootstrap(pairs, ssh) },
    {
      ...row,
      what: "  the agent over SSH",
      unit: "×",
      interval: ratio,
      budget: atMost === undefined ? undefined : speedBudget({ atMost }),
    },
  ];
}
