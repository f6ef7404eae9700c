/**
 * Compares the boot of a container with that of the last release, in alternating pairs. Each release has its own node,
 * which imports the same image. The CPU time is that of the hypervisor until the VM is ready, and that of the daemon.
 */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { hypervisorsOf } from "#test/cluster/support/hypervisors.ts";
import { buildEarlierRelease } from "#test/support/earlier-release.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import { connectToNode } from "./connect-to-node.ts";
import { readCpuSeconds } from "./process-usage.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median } from "./statistics.ts";

const PAIRS = 10;
/** The first boot copies the kernel, and compiles the daemon's code. */
const WARM_UP_PAIRS = 1;

interface Boot {
  readonly cpuSeconds: number;
  readonly elapsedMs: number;
}

export async function benchContainerBoot(): Promise<BenchmarkRow[]> {
  await using release = await buildEarlierRelease();
  await using earlierNode = await TestNode.prepare();
  earlierNode.launcher = release.launcher;
  await earlierNode.startDaemon();
  await using node = await TestNode.start();
  for (const client of [release.clientOf(earlierNode), node]) await importShellImage(client, "app");
  const [bootEarlier, bootNow] = [await prepareBoots(earlierNode), await prepareBoots(node)];
  const pairs: { readonly earlier: Boot; readonly now: Boot }[] = [];
  for (let index = -WARM_UP_PAIRS; index < PAIRS; index++) {
    const pair =
      index % 2 === 0
        ? { earlier: await bootEarlier(), now: await bootNow() }
        : { now: await bootNow(), earlier: await bootEarlier() };
    if (index >= 0) pairs.push(pair);
  }
  const rowOf = (what: string, figure: keyof Boot): BenchmarkRow => ({
    what: `${what} of a container's boot, over the last release`,
    unit: "×",
    interval: bootstrap(pairs, (sample) => median(sample.map(({ earlier, now }) => now[figure] / earlier[figure]))),
    budget: speedBudget({ atMost: 1 }),
    observations: pairs.length,
  });
  return [rowOf("CPU time", "cpuSeconds"), rowOf("elapsed time", "elapsedMs")];
}

async function prepareBoots(node: TestNode): Promise<() => Promise<Boot>> {
  const vms = createClient(VmService, createGrpcTransport(await connectToNode(node)));
  const { pid: daemonPid } = await node.endpoints();
  let count = 0;

  async function untilState(vm: string, state: VmState): Promise<void> {
    const watch = new AbortController();
    for await (const { event } of vms.watchVms({ vm }, { signal: watch.signal })) {
      const { state: found, message } = (event.case === "changed" && event.value.status) || {};
      if (found === VmState.FAILED) throw new Error(`the VM has failed: ${message}`);
      if (found === state) break;
    }
    watch.abort();
  }

  return async () => {
    const [daemonSeconds, startMs] = [await readCpuSeconds(daemonPid), performance.now()];
    const { vm } = await vms.createVm({
      name: `app-${count++}`,
      spec: { image: "app", memoryBytes: 256n * 2n ** 20n },
    });
    const id = vm?.id ?? "";
    await untilState(id, VmState.RUNNING);
    const elapsedMs = performance.now() - startMs;
    const pids = [daemonPid, ...(await hypervisorsOf(id))];
    const cpuSeconds = (await Promise.all(pids.map(readCpuSeconds))).reduce((sum, each) => sum + each, -daemonSeconds);
    await vms.stopVm({ vm: id, force: true });
    await untilState(id, VmState.STOPPED);
    return { cpuSeconds, elapsedMs };
  };
}
