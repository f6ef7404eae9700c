/**
 * Measures what a template saves: the time from the create call to a ready guest, compared with a normal boot of the
 * same guest, in strictly alternating rounds.
 */
import { TestNode } from "#test/support/test-node.ts";
import { speedBudget } from "./budget.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";
import { COLD, createReady, FROM_TEMPLATE, NODE_TOML, prepareTemplate, removeAll, type Vms } from "./template-scene.ts";

const ROUNDS = 15;
/** On a busy machine, the guests of all rounds would boot for an hour. */
const MINIMUM_ROUNDS = 5;
const ROUNDS_MS = 240_000;
const BATCH = 50;
const TEMPLATE_BATCHES = 5;

interface Round {
  readonly coldMs: number;
  readonly templateMs: number;
}

export async function benchTemplates(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({ toml: NODE_TOML });
  const vms = await prepareTemplate(node);
  const rounds: Round[] = [];
  // The first round warms up.
  const start = performance.now();
  for (let round = 0; round <= ROUNDS; round++) {
    if (round > MINIMUM_ROUNDS && performance.now() - start > ROUNDS_MS) break;
    const coldMs = await measureStarts(vms, `cold-${round}`, COLD, 1);
    const templateMs = await measureStarts(vms, `template-${round}`, FROM_TEMPLATE, 1);
    if (round > 0) rounds.push({ coldMs, templateMs });
  }
  // The cold starts take minutes, so they are measured once, between the others.
  const templateBatchesMs = [await measureStarts(vms, "template-batch", FROM_TEMPLATE, BATCH)];
  const coldBatchMs = await measureStarts(vms, "cold-batch", COLD, BATCH);
  while (templateBatchesMs.length < TEMPLATE_BATCHES) {
    templateBatchesMs.push(await measureStarts(vms, "template-batch", FROM_TEMPLATE, BATCH));
  }
  return [
    {
      what: "create to ready from a template over a cold start, p50",
      unit: "×",
      interval: bootstrap(rounds, (sample) => p50(sample, "templateMs") / p50(sample, "coldMs")),
      budget: speedBudget({ atMost: 0.1 }),
      observations: rounds.length,
    },
    {
      what: `${BATCH} VMs from a template over ${BATCH} cold starts`,
      unit: "×",
      interval: bootstrap(templateBatchesMs, (sample) => quantile(sample, 0.5) / coldBatchMs),
      budget: speedBudget({ atMost: 0.067 }),
      observations: TEMPLATE_BATCHES,
    },
  ];
}

function p50(sample: readonly Round[], field: keyof Round): number {
  return quantile(
    sample.map((round) => round[field]),
    0.5,
  );
}

async function measureStarts(vms: Vms, prefix: string, request: object, count: number): Promise<number> {
  const names = Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
  const start = performance.now();
  const ids = await createReady(vms, names, request);
  const elapsedMs = performance.now() - start;
  await removeAll(vms, ids);
  return elapsedMs;
}
