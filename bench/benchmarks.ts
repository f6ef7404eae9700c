/** All benchmarks, by the names of their files. The test runner reads this table, so each one is loaded only when it runs. */
import type { BenchmarkRow } from "./report.ts";

export const BENCHMARKS: Readonly<Record<string, () => Promise<BenchmarkRow[]>>> = {
  "start-latency": async () => (await import("./start-latency.ts")).benchStartLatency(),
  "container-boot": async () => (await import("./container-boot.ts")).benchContainerBoot(),
  "jail-start": async () => (await import("./jail-start.ts")).benchJailStart(),
  "api-throughput": async () => (await import("./api-throughput.ts")).benchApiThroughput(),
  "collector-outage": async () => (await import("./collector-outage.ts")).benchCollectorOutage(),
  "record-cell": async () => (await import("./record-cell.ts")).benchRecordCell(),
  "decode-calls": async () => (await import("./decode-calls.ts")).benchDecodeCalls(),
  "forward-spans": async () => (await import("./forward-spans.ts")).benchForwardSpans(),
  "call-history": async () => (await import("./call-history.ts")).benchCallHistory(),
  history: async () => (await import("./history.ts")).benchHistory(),
  "scrape-series": async () => (await import("./scrape-series.ts")).benchScrapeSeries(),
  "vm-list": async () => (await import("./vm-list.ts")).benchVmList(),
  apply: async () => (await import("./apply.ts")).benchApply(),
  "apply-scale": async () => (await import("./apply-scale.ts")).benchApplyScale(),
  commands: async () => (await import("./commands.ts")).benchCommands(),
  "daemon-memory": async () => (await import("./daemon-memory.ts")).benchDaemonMemory(),
  "node-memory": async () => (await import("./node-memory.ts")).benchNodeMemory(),
  suspend: async () => (await import("./suspend.ts")).benchSuspend(),
  templates: async () => (await import("./templates.ts")).benchTemplates(),
  "template-memory": async () => (await import("./template-memory.ts")).benchTemplateMemory(),
  "template-network": async () => (await import("./template-network.ts")).benchTemplateNetwork(),
  "image-layers": async () => (await import("./image-layers.ts")).benchImageLayers(),
  "replace-program": async () => (await import("./replace-program.ts")).benchReplaceProgram(),
  "group-growth": async () => (await import("./group-growth.ts")).benchGroupGrowth(),
  "bad-release": async () => (await import("./bad-release.ts")).benchBadRelease(),
  "guest-commands": async () => (await import("./guest-commands.ts")).benchGuestCommands(),
  "freed-memory": async () => (await import("./freed-memory.ts")).benchFreedMemory(),
  backups: async () => (await import("./backups.ts")).benchBackups(),
  failover: async () => (await import("./failover.ts")).benchFailover(),
  "disk-copies": async () => (await import("./disk-copies.ts")).benchDiskCopies(),
  "disk-copy-cpu": async () => (await import("./disk-copy-cpu.ts")).benchDiskCopyCpu(),
  "disk-catch-up": async () => (await import("./disk-catch-up.ts")).benchDiskCatchUp(),
  "create-vms": async () => (await import("./create-vms.ts")).benchCreateVms(),
  "large-cluster": async () => (await import("./large-cluster.ts")).benchLargeCluster(),
  "private-networks": async () => (await import("./private-networks.ts")).benchPrivateNetworks(),
  calls: async () => (await import("./calls.ts")).benchCalls(),
  "route-cpu": async () => (await import("./route-cpu.ts")).benchRouteCpu(),
  "console-flood": async () => (await import("./console-flood.ts")).benchConsoleFlood(),
  "hostile-calls": async () => (await import("./hostile-calls.ts")).benchHostileCalls(),
};

/**
 * These guard counts or memory, and together take less than five minutes on two cores. `freed-memory`, `disk-copies` and
 * `large-cluster` have such budgets too, but each of them takes four minutes.
 */
export const COUNTING_BENCHMARKS: readonly string[] = ["daemon-memory", "template-memory", "node-memory"];
