/**
 * The CPU time of a request through a route, with metrics on and 1 % sampled, against HAProxy alone. Needs root.
 *
 * Ours is that of the proxy and of the daemon, which reads the records and exports spans and metrics. "Alone" is what one
 * would write by hand for the same route: a match of the host, and the client's address in a header. Both reach the same
 * server over loopback, with open connections and tiny answers, which is the case in which our rules weigh most.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import type { RouteBlock } from "./route-subject.ts";
import { bootstrap, median } from "./statistics.ts";

export async function benchRouteCpu(): Promise<BenchmarkRow[]> {
  const subject = [process.execPath, join(import.meta.dirname, "route-subject.ts")];
  const { stdout } = await promisify(execFile)("unshare", [
    "--net",
    "sh",
    "-c",
    'ip link set lo up && exec "$@"',
    "sh",
    ...subject,
  ]);
  return [...Map.groupBy(JSON.parse(stdout) as RouteBlock[], ({ scheme }) => scheme)].flatMap(([scheme, blocks]) => {
    const row = (what: string, unit: string, of: (block: RouteBlock) => number, atMost?: number) => ({
      what: `${scheme}: ${what}`,
      unit,
      interval: bootstrap(blocks.map(of), median),
      budget: atMost === undefined ? undefined : speedBudget({ atMost }),
      observations: blocks.length,
    });
    return [
      row("CPU for a request in HAProxy alone", "µs", ({ aloneUs }) => aloneUs),
      row("with the proxy's rules, but no telemetry", "µs", ({ rulesUs }) => rulesUs),
      row("in the proxy", "µs", ({ proxyUs }) => proxyUs),
      row("in the daemon", "µs", ({ daemonUs }) => daemonUs),
      row("proxy and daemon over these rules", "×", (block) => (block.proxyUs + block.daemonUs) / block.rulesUs),
      row("proxy and daemon over HAProxy alone", "×", (block) => (block.proxyUs + block.daemonUs) / block.aloneUs, 1.3),
    ];
  });
}
