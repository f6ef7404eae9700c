/**
 * With `BLIXARD_TEST_EXAMPLE_FACTOR=100`, property tests try a hundred times as many examples. This module then takes the
 * place of `fast-check` in test files. It also ignores their fixed seeds, so that they get the seed of the run.
 */
import { registerHooks } from "node:module";

const MARK = "?more";
const factor = Number(process.env["BLIXARD_TEST_EXAMPLE_FACTOR"]);

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    return specifier === "fast-check" ? { ...resolved, url: `${resolved.url}${MARK}` } : resolved;
  },
  load(url, context, nextLoad) {
    if (!url.endsWith(MARK)) return nextLoad(url, context);
    const original = JSON.stringify(url.slice(0, -MARK.length));
    const source = `
      import * as original from ${original};
      export * from ${original};
      export function assert(property, { seed, numRuns = 100, ...others } = {}) {
        return original.assert(property, { ...others, numRuns: numRuns * ${factor} });
      }
      export default { ...original, assert };
    `;
    return { format: "module", source, shortCircuit: true };
  },
});
