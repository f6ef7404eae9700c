/**
 * Measures commands and files through the guest's agent, in turns with the same through SSH. BLIXARD_BENCH_SSH may name
 * the `bin/blixard` of another checkout, such as that of a release without the agent, whose own node then does the SSH.
 */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { connect } from "#sdk/main.ts";
import { pidsMentioning, TestNode } from "#test/support/test-node.ts";
import { readCpuSeconds } from "./process-usage.ts";
import { type BenchmarkRow, once } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const COMMAND_ROUNDS = 10;
/** SSH needs a minute for each. */
const COPY_ROUNDS = Number(process.env["BLIXARD_BENCH_COPIES"] ?? 3);
const COPY_BYTES = 64 * 2 ** 20;
const AT_ONCE = 64;
const OWN_LAUNCHER = join(import.meta.dirname, "../bin/blixard");

interface Cost {
  readonly ms: number;
  /** Of QEMU. */
  readonly cpuMs: number;
}

type Pair = readonly [agent: Cost, ssh: Cost];

export async function benchGuestCommands(): Promise<BenchmarkRow[]> {
  const other = process.env["BLIXARD_BENCH_SSH"];
  await using nodes = new AsyncDisposableStack();
  const own = await startGuest(nodes, OWN_LAUNCHER);
  const ssh = other === undefined ? own : await startGuest(nodes, other);
  const bySsh = other === undefined ? ["--ssh"] : [];
  await using blixard = await connect({ dataDir: own.node.dataDirectory });
  const vm = await blixard.getVm("bench");

  async function run(command: readonly string[]): Promise<void> {
    const { exitCode, stderr } = await vm.run(command);
    if (exitCode !== 0) throw new Error(stderr);
  }

  const commands: Pair[] = [];
  // The first round warms up.
  for (let round = 0; round <= COMMAND_ROUNDS; round++) {
    const byAgent = await own.measure(() => run(["true"]));
    const pair = [byAgent, await ssh.measure(() => ssh.cli("vm", "exec", "bench", ...bySsh, "--", "true"))] as const;
    if (round > 0) commands.push(pair);
  }
  const together = await own.measure(() => Promise.all(Array.from({ length: AT_ONCE }, () => run(["true"]))));

  const [file, back] = [join(own.node.directory, "file"), join(own.node.directory, "back")];
  const content = randomBytes(COPY_BYTES);
  await writeFile(file, content);
  const [inward, outward]: [Pair[], Pair[]] = [[], []];
  for (let round = 0; round < COPY_ROUNDS; round++) {
    const copy = async (guest: typeof own, options: readonly string[]) => {
      const sent = await guest.measure(() => guest.cli("vm", "cp", ...options, file, "bench:/tmp/file"));
      const received = await guest.measure(() => guest.cli("vm", "cp", ...options, "bench:/tmp/file", back));
      if (!content.equals(await readFile(back))) throw new Error("the file has changed on its way");
      await guest.cli("vm", "exec", "bench", "--", "rm", "/tmp/file");
      return { sent, received };
    };
    const [byAgent, byOther] = [await copy(own, []), await copy(ssh, bySsh)];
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

/** A node of this launcher's checkout, with a VM of its demo image. */
async function startGuest(nodes: AsyncDisposableStack, launcher: string) {
  const node = nodes.use(await TestNode.prepare());
  node.launcher = launcher;
  await node.startDaemon();
  const cli = async (...words: string[]): Promise<string> =>
    (await promisify(execFile)(launcher, ["--data-dir", node.dataDirectory, ...words])).stdout;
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
      budget: atMost === undefined ? undefined : { atMost },
    },
  ];
}
