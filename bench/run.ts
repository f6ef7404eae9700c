/**
 * `npm run bench [name …]` measures the budgets. Exits with 1 if one is clearly missed. Nothing else should run on
 * the machine; the load is printed before and after.
 */
import { BENCHMARKS } from "./benchmarks.ts";
import { describeMachine, report } from "./report.ts";

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(BENCHMARKS);
const print = (line: string): void => void process.stdout.write(`${line}\n`);
print(describeMachine());
let kept = true;
for (const name of names) {
  const benchmark = BENCHMARKS[name];
  if (benchmark === undefined) {
    print(`there is no benchmark ${name}: ${Object.keys(BENCHMARKS).join(", ")}`);
    process.exit(2);
  }
  kept = report(await benchmark(), print) && kept;
}
print(`afterwards: ${describeMachine()}`);
process.exitCode = kept ? 0 : 1;
