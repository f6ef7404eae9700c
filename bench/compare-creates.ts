/**
 * Compares VMs that are created through the API with etcd transactions of the same size by the same client, in
 * alternating blocks. The guests are simulated.
 */
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { RemoteNodes } from "./remote-nodes.ts";
import type { BenchmarkRow } from "./report.ts";
import type { ClusterClient } from "./simulated-cluster.ts";
import { bootstrap, median } from "./statistics.ts";
import { inParallel } from "./stored-cluster.ts";

export interface CreateBlocks {
  /** They do not count, because the node still compiles the code. */
  readonly warmUp: number;
  readonly measured: number;
}

const CREATES_PER_BLOCK = 100;
const LIMIT_MS = 1_800_000;

export async function compareCreates(
  store: KeyValueStore,
  vms: ClusterClient["vms"],
  agents: RemoteNodes,
  blocks: CreateBlocks,
): Promise<{ readonly acknowledged: BenchmarkRow; readonly running: BenchmarkRow }> {
  const acknowledged: number[] = [];
  const running: number[] = [];
  for (let block = 0; block < blocks.warmUp + blocks.measured; block++) {
    const indexes = Array.from({ length: CREATES_PER_BLOCK }, (_, index) => block * CREATES_PER_BLOCK + index);
    const rawMs = await measure(() => inParallel(indexes, (index) => writeLikeCreate(store, index)));
    const expected = agents.startedGuests + CREATES_PER_BLOCK;
    const startMs = performance.now();
    const createMs = await measure(() =>
      inParallel(
        indexes,
        async (index) => void (await vms.createVm({ name: `new-${index}`, spec: { image: "demo" } })),
      ),
    );
    await waitFor("the guests to run", () => agents.startedGuests >= expected, LIMIT_MS);
    if (block < blocks.warmUp) continue;
    acknowledged.push(rawMs / createMs);
    running.push(rawMs / (performance.now() - startMs));
  }
  const row = (what: string, ratios: readonly number[]): BenchmarkRow => ({
    what,
    unit: "×",
    interval: bootstrap(ratios, median),
    budget: undefined,
    observations: ratios.length,
  });
  return {
    acknowledged: row("creates acknowledged / raw etcd transactions", acknowledged),
    running: row("creates until the guest runs / raw etcd transactions", running),
  };
}

/** Four records of the size that a create writes, outside the product's keys. */
async function writeLikeCreate(store: KeyValueStore, index: number): Promise<void> {
  const sizes = [400, 40, 40, 500];
  const keys = sizes.map((_, part) => `/bench/${part}/${index}-${Date.now()}`);
  await store.transact({
    compare: keys.map((key) => ({ kind: "modRevision", key, equals: 0n })),
    success: keys.map((key, part) => ({ kind: "put", key, value: new Uint8Array(sizes[part] ?? 0) })),
  });
}

async function measure(work: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
