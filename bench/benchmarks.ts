/** All benchmarks, by the names of their files. The gate reads this table, so each one is loaded only when it runs. */
import type { BenchmarkRow } from "./report.ts";

export const BENCHMARKS: Readonly<Record<string, () => Promise<BenchmarkRow[]>>> = {
  "start-latency": async () => (await import("./start-latency.ts")).benchStartLatency(),
  "jail-start": async () => (await import("./jail-start.ts")).benchJailStart(),
  "api-throughput": async () => (await import("./api-throughput.ts")).benchApiThroughput(),
  "collector-outage": async () => (await import("./collector-outage.ts")).benchCollectorOutage(),
  "record-cell": async () => (await import("./record-cell.ts")).benchRecordCell(),
  "forward-spans": async () => (await import("./forward-spans.ts")).benchForwardSpans(),
  "scrape-series": async () => (await import("./scrape-series.ts")).benchScrapeSeries(),
  "vm-list": async () => (await import("./vm-list.ts")).benchVmList(),
  apply: async () => (await import("./apply.ts")).benchApply(),
  "daemon-memory": async () => (await import("./daemon-memory.ts")).benchDaemonMemory(),
  templates: async () => (await import("./templates.ts")).benchTemplates(),
  "template-network": async () => (await import("./template-network.ts")).benchTemplateNetwork(),
  "guest-commands": async () => (await import("./guest-commands.ts")).benchGuestCommands(),
  "freed-memory": async () => (await import("./freed-memory.ts")).benchFreedMemory(),
  backups: async () => (await import("./backups.ts")).benchBackups(),
  failover: async () => (await import("./failover.ts")).benchFailover(),
  "disk-copies": async () => (await import("./disk-copies.ts")).benchDiskCopies(),
  "disk-copy-cpu": async () => (await import("./disk-copy-cpu.ts")).benchDiskCopyCpu(),
  "create-vms": async () => (await import("./create-vms.ts")).benchCreateVms(),
  "large-cluster": async () => (await import("./large-cluster.ts")).benchLargeCluster(),
  "private-networks": async () => (await import("./private-networks.ts")).benchPrivateNetworks(),
  "console-flood": async () => (await import("./console-flood.ts")).benchConsoleFlood(),
  "hostile-calls": async () => (await import("./hostile-calls.ts")).benchHostileCalls(),
};
