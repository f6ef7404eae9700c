/**
 * Measures how much memory of the host a guest holds after it has filled and freed 1 GiB, compared with the same guest
 * without the driver of its balloon, in alternating rounds.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Runtime } from "#runtime/runtime.ts";
import { createQemuScene, launchRequest, never, nextEvent, runInGuest, testImage } from "#test/support/qemu-scene.ts";
import { memoryBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const PAIRS = 3;
const MEBIBYTE = 2 ** 20;
const MEMORY_BYTES = 1280 * MEBIBYTE;
/** Linux reports a sixteenth of its free pages every two seconds. */
const SETTLE_MS = 35_000;

interface Pair {
  readonly withMib: number;
  readonly withoutMib: number;
}

export async function benchFreedMemory(): Promise<BenchmarkRow[]> {
  const scene = await createQemuScene();
  const pairs: Pair[] = [];
  try {
    const { runtime } = await scene.startRuntime();
    while (pairs.length < PAIRS) {
      const withMib = await measure(runtime, "");
      pairs.push({ withMib, withoutMib: await measure(runtime, "module_blacklist=virtio_balloon") });
    }
  } finally {
    await scene.end();
  }
  const row = (what: string, unit: string, valueOf: (pair: Pair) => number, atMost?: number): BenchmarkRow => ({
    what,
    unit,
    interval: bootstrap(pairs, (sample) => median(sample.map(valueOf))),
    budget: atMost === undefined ? undefined : memoryBudget(atMost),
    observations: pairs.length,
  });
  return [
    row(
      "memory held after 1 GiB was freed, with a balloon over without",
      "×",
      (pair) => pair.withMib / pair.withoutMib,
      0.333,
    ),
    row("with a balloon", "MiB", (pair) => pair.withMib),
    row("without", "MiB", (pair) => pair.withoutMib),
  ];
}

async function measure(runtime: Runtime, commandLine: string): Promise<number> {
  const request = launchRequest(await testImage(), { memoryBytes: MEMORY_BYTES, commandLine });
  const machine = await runtime.launch(request, never);
  await nextEvent(machine.events[Symbol.asyncIterator]());
  const fill = "mount -t ramfs none /tmp; dd if=/dev/zero of=/tmp/big bs=1M count=1024; umount /tmp";
  const output = await runInGuest(runtime, machine, fill);
  if (!output.includes("1024+0 records out")) throw new Error(`the guest did not fill its memory: ${output}`);
  await delay(SETTLE_MS);
  const { memoryResidentBytes } = await machine.usage();
  await machine.shutdown({ timeoutMs: 0, force: true });
  await runtime.remove(request.vmId);
  return memoryResidentBytes / MEBIBYTE;
}
