/** Reads what the whole host uses, including programs other than Blixard. */
import { cpus, freemem, loadavg, totalmem } from "node:os";
import type { HostTotals } from "./usage-rates.ts";

export function readHostTotals(): HostTotals {
  const busyMs = cpus().map(({ times }) => times.user + times.nice + times.sys + times.irq);
  return {
    cpus: busyMs.length,
    cpuSeconds: busyMs.reduce((sum, each) => sum + each, 0) / 1000,
    memoryLimitBytes: totalmem(),
    // Caches that the kernel can drop count as free.
    memoryBytes: totalmem() - freemem(),
    load: loadavg()[0] ?? 0,
  };
}
