/** `npm run simulate`: runs the simulator with new seeds, or shows the whole history of one. */
import { randomInt } from "node:crypto";
import { Command, InvalidArgumentError, Option } from "commander";
import { describeFailure, explore } from "#test/simulation/explore.ts";
import { mixNames, mixOf, type RunName } from "#test/simulation/mixes.ts";
import { plantBug, plantedBugs } from "#test/simulation/planted-bugs.ts";

interface Options {
  readonly mix?: RunName;
  readonly minutes?: number;
  readonly seeds?: number;
  readonly from?: number;
  readonly seed?: number;
  readonly threads?: number;
  readonly bug?: string;
  readonly keepGoing?: boolean;
}

const REPORT_MS = 60_000;
const MAXIMUM_SEED = 2 ** 31;

const options = new Command("npm run simulate --")
  .description("Runs simulated clusters with random requests and faults, and checks what they promise.")
  .option("--minutes <number>", "Try new seeds for this long (default: 1, unless --seeds is given)", parseNumber)
  .option("--seeds <count>", "Try this many seeds", parseNumber)
  .option("--from <seed>", "Begin with this seed (default: a random one)", parseNumber)
  .option("--seed <seed>", "Run only this seed, and print its whole history and its digest", parseNumber)
  .addOption(
    new Option("--mix <name>", "Use only this mix of requests and faults (default: each in turn)").choices([
      ...mixNames,
      "edits",
    ]),
  )
  .option("--threads <count>", "Run this many seeds at a time (default: one for each processor)", parseNumber)
  .option("--bug <name>", `Put an old bug back first: ${Object.keys(plantedBugs).join(", ")}`)
  .option("--keep-going", "Continue after a seed has failed")
  .parse()
  .opts<Options>();

const hasPassed = options.seed === undefined ? await exploreSeeds(options) : await replay(options.seed, options);
process.exitCode = hasPassed ? 0 : 1;

function parseNumber(text: string): number {
  if (/^\d+(\.\d+)?$/.test(text) && Number(text) < MAXIMUM_SEED) return Number(text);
  throw new InvalidArgumentError(`Use a number from 0 to ${MAXIMUM_SEED - 1}.`);
}

async function replay(seed: number, { mix = mixOf(seed), bug }: Options): Promise<boolean> {
  if (bug !== undefined) plantBug(bug);
  const { simulate } = await import("#test/simulation/simulate.ts");
  const { runEdits } = await import("#test/simulation/edits/run-edits.ts");
  const { digest, failure } = await (mix === "edits" ? runEdits(seed, console.log) : simulate(seed, mix, console.log));
  if (mix === "edits" && failure !== undefined) console.log(failure.message);
  console.log(`Seed ${seed} has ${failure === undefined ? "passed" : "failed"}. Its digest is ${digest}.`);
  return failure === undefined;
}

async function exploreSeeds({ seeds: count, from = randomInt(MAXIMUM_SEED / 2), ...rest }: Options): Promise<boolean> {
  const { minutes = count === undefined ? 1 : Infinity, mix, threads, bug, keepGoing = false } = rest;
  const totals = { passed: 0, failed: 0, simulatedMs: 0 };
  const startMs = performance.now();
  const elapsedMinutes = (): number => (performance.now() - startMs) / 60_000;

  function* seeds(): Generator<number> {
    for (let seed = from; seed < from + (count ?? Infinity) && elapsedMinutes() < minutes; seed++) {
      if (totals.failed > 0 && !keepGoing) return;
      yield seed;
    }
  }

  function report(): void {
    const time = `${(totals.simulatedMs / 3_600_000).toFixed(1)} simulated hours in ${elapsedMinutes().toFixed(1)} min`;
    console.log(`${totals.passed} seeds have passed and ${totals.failed} have failed, from seed ${from}: ${time}.`);
  }

  const reporting = setInterval(report, REPORT_MS);
  await explore({
    seeds: seeds(),
    mix,
    threads,
    bug,
    onResult(result) {
      totals[result.failure === undefined ? "passed" : "failed"]++;
      totals.simulatedMs += result.simulatedMs;
      if (result.failure !== undefined)
        console.log(`${describeFailure(result)}${bug === undefined ? "" : ` --bug ${bug}`}\n`);
    },
  }).finally(() => clearInterval(reporting));
  report();
  return totals.failed === 0;
}
