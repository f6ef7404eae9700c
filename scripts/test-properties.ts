// `npm run test:properties`: runs the property tests with a hundred times as many examples as `npm test`. This takes an
// hour or more. Run it before a release.
//
//   npm run test:properties                                                all property tests
//   npm run test:properties -- src/telemetry/otlp/spool                         only those in a folder or file
//   BLIXARD_TEST_PROPERTY_TIMES=1000 npm run test:properties -- src/store  more examples

import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "node:test";
import { spec } from "node:test/reporters";
import { COMPILER_GUARD } from "#process/node-flags.ts";

const DEFAULT_TIMES = "100";

process.chdir(join(import.meta.dirname, ".."));
process.exitCode = (await main(process.argv.slice(2))) ? 0 : 1;

async function main(parts: readonly string[]): Promise<boolean> {
  const files = (parts.length === 0 ? ["src", "scripts", "test"] : parts)
    .flatMap((part) =>
      part.endsWith(".ts") && existsSync(part) ? [part] : globSync(`${part}/**/*.test.ts`).toSorted(),
    )
    .filter((file) => readFileSync(file, "utf8").includes('from "fast-check"'));
  if (files.length === 0) {
    console.error(`test:properties: there is no property in ${parts.join(" ")}`);
    return false;
  }
  const stream = run({
    files,
    execArgv: [COMPILER_GUARD, "--import", join(import.meta.dirname, "test-properties", "longer-runs.ts")],
    env: { BLIXARD_TEST_PROPERTY_TIMES: DEFAULT_TIMES, ...process.env },
  });
  let succeeded = true;
  stream.on("test:fail", () => (succeeded = false));
  for await (const text of stream.compose(spec)) process.stdout.write(text);
  return succeeded;
}
