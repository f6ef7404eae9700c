/**
 * Times the commands of everyday work through the CLI, the API and the console, on two nodes, of which one has ten times as
 * much of everything. It prints one table. The budgets are about CPU time, which other work on the machine changes least.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import type { Browser, Page } from "playwright-core";
import { startHttpReceiver } from "#test/support/receivers.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { launchBrowser, openProfile } from "#test/web/browser.ts";
import { runConsole } from "#test/web/run-console.ts";
import { speedBudget } from "./budget.ts";
import { openScene, type Scene } from "./commands-scene.ts";
import { type Command, COMMANDS, COMPOSE_PS, FIRST_APPLY, VM_LIST } from "./commands-table.ts";
import { readCpuSeconds } from "./process-usage.ts";
import { alignColumns, type BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const SCALE = 10;
const BUDGET_PER_ITEM = 1.3;
const ROUNDS = { cli: 3, api: 9, page: 3 };
/** Each answer of the registry takes this long, as across a continent. */
const REGISTRY_DELAY_MS = 50;
/** A regular expression that chooses commands. The first apply always runs. */
const CHOSEN = new RegExp(process.env["BLIXARD_BENCH_COMMANDS"] ?? "");
/** It asks for nothing, so it disturbs no other measurement. */
const QUIET_PAGE = "/doctor";
const WAYS = ["cli", "api", "page"] as const;
type Way = (typeof WAYS)[number];

interface Times {
  readonly wallMs: number;
  /** It is that of the client and the daemon together. */
  readonly cpuMs: number;
}
type Pair = readonly [usual: Times, large: Times];
type ShowPage = (path: string, act: (page: Page) => Promise<unknown>) => Promise<number>;
type Stage = Scene & { readonly showPage: ShowPage };

export async function benchCommands(): Promise<BenchmarkRow[]> {
  await using cleanup = new AsyncDisposableStack();
  const registry = cleanup.use(await startRegistryDouble({ beforeAnswer: () => delay(REGISTRY_DELAY_MS) }));
  const receiver = await startHttpReceiver({ after: (close) => cleanup.defer(close as () => void) });
  const browser = cleanup.use(await launchBrowser());
  async function openStage(scale: number): Promise<Stage> {
    const scene = await openScene(scale, { registry, receiverUrl: receiver.url }, cleanup);
    return Object.assign(scene, { showPage: await openConsole(browser, scene, cleanup) });
  }
  const stages = [await openStage(1), await openStage(SCALE)] as const;
  const table = [["ms of wall time / CPU time", ...WAYS.flatMap((way) => [way, `${way} × ${SCALE}`])]];
  const rows: BenchmarkRow[] = [];
  for (const command of [FIRST_APPLY, ...COMMANDS.filter(({ name }) => CHOSEN.test(name))]) {
    const cells = [command.name];
    for (const way of WAYS) {
      const pairs = await measurePairs(command, way, stages);
      cells.push(...([0, 1] as const).map((size) => cellOf(pairs.map((pair) => pair[size]))));
      if (pairs.length > 0) rows.push(growthOf(command, way, pairs));
    }
    table.push(cells);
    console.error(cells.join("  "));
    if (command === FIRST_APPLY) for (const stage of stages) await stage.addTheRest();
  }
  console.log(alignColumns(table).join("\n"));
  return [
    ...rows,
    ...(CHOSEN.test("compose ps") ? [await comparePsWithList(stages[0])] : []),
    ...(CHOSEN.test("convert")
      ? [await compareWithCompose(stages[0], "usual size"), await compareWithCompose(stages[1], `× ${SCALE}`)]
      : []),
  ];
}

function cellOf(times: readonly Times[]): string {
  const medianOf = (figure: keyof Times): string => median(times.map((each) => each[figure])).toFixed(0);
  return times.length === 0 ? "-" : `${medianOf("wallMs")} / ${medianOf("cpuMs")}`;
}

function growthOf({ name, grows = false }: Command, way: Way, pairs: readonly Pair[]): BenchmarkRow {
  return {
    what: `${name}, ${way}: CPU at ${SCALE} times the size`,
    unit: "×",
    interval: bootstrap(pairs, (sample) => median(sample.map(([usual, large]) => large.cpuMs / usual.cpuMs))),
    budget: speedBudget({ atMost: BUDGET_PER_ITEM * (grows ? SCALE : 1) }),
    observations: pairs.length,
  };
}

async function compareWithCompose({ node, compose }: Scene, size: string): Promise<BenchmarkRow> {
  const ratios: number[] = [];
  while (ratios.length < ROUNDS.cli) {
    const own = await runProgram([node.launcher, "convert", "-f", compose]);
    ratios.push(own / (await runProgram(["docker-compose", "-f", compose, "config"])));
  }
  const what = `CPU of convert over docker compose config, ${size}`;
  const budget = speedBudget({ atMost: 1 });
  return { what, unit: "×", interval: bootstrap(ratios, median), budget, observations: ratios.length };
}

/** The two differ by little, so they need more rounds than the others. */
const PS_ROUNDS = 15;

async function comparePsWithList(stage: Stage): Promise<BenchmarkRow> {
  const cpuMsOf = async (command: Command): Promise<number> => (await measure(command, "cli", stage)).cpuMs;
  const ratios: number[] = [];
  while (ratios.length < PS_ROUNDS) ratios.push((await cpuMsOf(COMPOSE_PS)) / (await cpuMsOf(VM_LIST)));
  const [what, budget] = ["CPU of compose ps over vm list, usual size", speedBudget({ atMost: 1 })];
  return { what, unit: "×", interval: bootstrap(ratios, median), budget, observations: ratios.length };
}

async function measurePairs(command: Command, way: Way, [usual, large]: readonly [Stage, Stage]): Promise<Pair[]> {
  const rounds = command[way] === undefined ? 0 : (command.rounds ?? ROUNDS[way]);
  const pairs: Pair[] = [];
  while (pairs.length < rounds) pairs.push([await measure(command, way, usual), await measure(command, way, large)]);
  return pairs;
}

async function measure(command: Command, way: Way, stage: Stage): Promise<Times> {
  const lacking = (): never => assert.fail(`${command.name} has no ${way}`);
  const { cli = lacking, api = lacking, page = lacking } = command;
  const { launcher, dataDirectory, daemonPid } = stage.node;
  /** Each resolves with the CPU time of its client. */
  const ways: Record<Way, () => Promise<number>> = {
    cli: () => runProgram([launcher, ...cli(stage).split(" ")], { BLIXARD_DATA_DIR: dataDirectory }, command),
    page: () => stage.showPage(page(stage), async (shown) => command.act?.(shown, stage)),
    async api() {
      const before = process.cpuUsage();
      await api(stage);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / 1000;
    },
  };
  await command.before?.(stage);
  const before = await readCpuSeconds(daemonPid);
  const startMs = performance.now();
  const clientMs = await ways[way]();
  const wallMs = performance.now() - startMs;
  const cpuMs = clientMs + 1000 * ((await readCpuSeconds(daemonPid)) - before);
  await command.after?.(stage);
  return { wallMs, cpuMs };
}

/** Resolves with its CPU time. Node.js does not tell that of a child, but the shell does. */
async function runProgram(
  words: readonly string[],
  environment: NodeJS.ProcessEnv = {},
  { exitCode = 0, use }: Pick<Command, "exitCode" | "use"> = {},
): Promise<number> {
  const script = 'trap : INT; TIMEFORMAT="%3U %3S"; time "$@"';
  const env = { ...process.env, ...environment, LC_NUMERIC: "C" };
  const shell = spawn("bash", ["-c", script, "bash", ...words], { env, detached: use !== undefined, stdio: "pipe" });
  const [errors, closed] = [text(shell.stderr), once(shell, "close")];
  shell.stdin.end();
  if (use === undefined) shell.stdout.resume();
  else {
    const [output] = await Promise.race([once(shell.stdout, "data"), closed]);
    await use(String(output)).finally(() => process.kill(-(shell.pid ?? assert.fail()), "SIGINT"));
  }
  await closed;
  assert.equal(shell.exitCode, exitCode, `${words.join(" ")}: ${await errors}`);
  const [user, system] = (await errors).trim().split(/\s/).slice(-2);
  return 1000 * (Number(user) + Number(system));
}

/**
 * Returns a function that goes to a page as a link does, until all its parts have their data, and acts on it. That
 * resolves with the CPU time of the tab.
 */
async function openConsole(browser: Browser, { node }: Scene, cleanup: AsyncDisposableStack): Promise<ShowPage> {
  const link = await runConsole(node, cleanup);
  const profile = cleanup.use(await openProfile(browser));
  const page = await profile.newPage();
  await page.goto(link);
  await page.getByRole("heading", { level: 1 }).waitFor();
  const session = await profile.newCDPSession(page);
  await session.send("Performance.enable");
  async function readCpuMs(): Promise<number> {
    const { metrics } = await session.send("Performance.getMetrics");
    return 1000 * (metrics.find(({ name }) => name === "ProcessTime")?.value ?? Number.NaN);
  }
  const goTo = (path: string): string => `history.pushState(null, "", "${path}"); dispatchEvent(new Event("popstate"))`;
  // The second frame comes after the effects of the first, which may begin further calls.
  const show = (path: string): Promise<string> =>
    page.evaluate(`(async () => {
      ${goTo(path)};
      const frame = () => new Promise(requestAnimationFrame);
      do await frame().then(frame);
      while (document.querySelector(".loading") !== null);
      return document.querySelector("main [role=alert]")?.textContent ?? "";
    })()`);
  await show(QUIET_PAGE);
  return async (path, act) => {
    const before = await readCpuMs();
    assert.equal(await show(path), "", path);
    await act(page);
    const cpuMs = (await readCpuMs()) - before;
    await page.evaluate(goTo(QUIET_PAGE));
    return cpuMs;
  };
}
