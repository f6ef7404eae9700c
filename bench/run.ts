/**
 * `npm run bench [name …]` measures the budgets. Exits with 1 if one is clearly exceeded. Nothing else should run on
 * the machine; the load is printed before and after.
 */
import { benchApiThroughput } from "./api-throughput.ts";
import { benchApply } from "./apply.ts";
import { benchBackups } from "./backups.ts";
import { benchCollectorOutage } from "./collector-outage.ts";
import { benchConsoleFlood } from "./console-flood.ts";
import { benchCreateVms } from "./create-vms.ts";
import { benchDaemonMemory } from "./daemon-memory.ts";
import { benchDiskCopies } from "./disk-copies.ts";
import { benchDiskCopyCpu } from "./disk-copy-cpu.ts";
import { benchFailover } from "./failover.ts";
import { benchForwardSpans } from "./forward-spans.ts";
import { benchFreedMemory } from "./freed-memory.ts";
import { benchGuestCommands } from "./guest-commands.ts";
import { benchHostileCalls } from "./hostile-calls.ts";
import { benchLargeCluster } from "./large-cluster.ts";
import { benchPrivateNetworks } from "./private-networks.ts";
import { benchRecordCell } from "./record-cell.ts";
import { describeMachine, report, type BenchmarkRow } from "./report.ts";
import { benchScrapeSeries } from "./scrape-series.ts";
import { benchStartLatency } from "./start-latency.ts";
import { benchTemplateNetwork } from "./template-network.ts";
import { benchTemplates } from "./templates.ts";
import { benchVmList } from "./vm-list.ts";

const benchmarks: Readonly<Record<string, () => Promise<BenchmarkRow[]> | BenchmarkRow[]>> = {
  "start-latency": benchStartLatency,
  "api-throughput": benchApiThroughput,
  "collector-outage": benchCollectorOutage,
  "record-cell": benchRecordCell,
  "forward-spans": benchForwardSpans,
  "scrape-series": benchScrapeSeries,
  "vm-list": benchVmList,
  apply: benchApply,
  "daemon-memory": benchDaemonMemory,
  templates: benchTemplates,
  "template-network": benchTemplateNetwork,
  "guest-commands": benchGuestCommands,
  "freed-memory": benchFreedMemory,
  backups: benchBackups,
  failover: benchFailover,
  "disk-copies": benchDiskCopies,
  "disk-copy-cpu": benchDiskCopyCpu,
  "create-vms": benchCreateVms,
  "large-cluster": benchLargeCluster,
  "private-networks": benchPrivateNetworks,
  "console-flood": benchConsoleFlood,
  "hostile-calls": benchHostileCalls,
};

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(benchmarks);
const print = (line: string): void => void process.stdout.write(`${line}\n`);
print(describeMachine());
let kept = true;
for (const name of names) {
  const benchmark = benchmarks[name];
  if (benchmark === undefined) {
    print(`there is no benchmark ${name}: ${Object.keys(benchmarks).join(", ")}`);
    process.exit(2);
  }
  kept = report(await benchmark(), print) && kept;
}
print(`afterwards: ${describeMachine()}`);
process.exitCode = kept ? 0 : 1;
