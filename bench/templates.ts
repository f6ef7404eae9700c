/**
 * Measures what a template saves: the time from the create call to a ready guest, and the guest's memory, compared with
 * the same guest after a normal boot, in strictly alternating rounds.
 */
import { readdir, readFile } from "node:fs/promises";
import { createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { connectToNode } from "./connect-to-node.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, quantile } from "./statistics.ts";

const ROUNDS = 15;
/** On a busy machine, the guests of all rounds would boot for an hour. */
const MINIMUM_ROUNDS = 5;
const ROUNDS_MS = 240_000;
const BATCH = 50;
const TEMPLATE_BATCHES = 5;
const MEMORY_BYTES = 256 * 2 ** 20;

interface Round {
  readonly coldMs: number;
  readonly templateMs: number;
  readonly coldBytes: number;
  readonly templateBytes: number;
}

type Vms = Client<typeof VmService>;

const COLD = { spec: { image: "demo", memoryBytes: BigInt(MEMORY_BYTES), bootTimeout: { seconds: 900n } } };
const FROM_TEMPLATE = { template: "ready" };

export async function benchTemplates(): Promise<BenchmarkRow[]> {
  await using node = await TestNode.start({
    toml:
      `[node]\nid = "bench"\nbind = "127.0.0.1:0"\nvcpu_overcommit = 64\n[runtime]\naccelerator = "tcg"\n` +
      `[observability.metrics.http_server]\nenabled = true\nbind = "127.0.0.1:0"\n`,
  });
  await importDemoImage(node);
  const transport = createGrpcTransport(await connectToNode(node));
  const vms = createClient(VmService, transport);
  await createReady(vms, ["source"], COLD);
  await createClient(TemplateService, transport).createTemplate({ name: "ready", vm: "source" });
  // VMs share the pages of their template. Those of a single VM would count as its own.
  await createReady(vms, ["neighbour"], FROM_TEMPLATE);
  const rounds: Round[] = [];
  // The first round warms up.
  const start = performance.now();
  for (let round = 0; round <= ROUNDS; round++) {
    if (round > MINIMUM_ROUNDS && performance.now() - start > ROUNDS_MS) break;
    const cold = await measureOne(vms, `cold-${round}`, COLD);
    const template = await measureOne(vms, `template-${round}`, FROM_TEMPLATE);
    if (round === 0) continue;
    const bytes = { coldBytes: cold.bytes, templateBytes: template.bytes };
    rounds.push({ coldMs: cold.ms, templateMs: template.ms, ...bytes });
  }
  // The cold starts take minutes, so they are measured once, between the others.
  const templateBatchesMs = [await measureBatch(vms, "template", FROM_TEMPLATE)];
  const coldBatchMs = await measureBatch(vms, "cold", COLD);
  while (templateBatchesMs.length < TEMPLATE_BATCHES) {
    templateBatchesMs.push(await measureBatch(vms, "template", FROM_TEMPLATE));
  }
  return [
    ratioRow("create to ready from a template over a cold start, p50", rounds, ["templateMs", "coldMs"], 0.1),
    {
      what: `${BATCH} VMs from a template over ${BATCH} cold starts`,
      unit: "×",
      interval: bootstrap(templateBatchesMs, (sample) => quantile(sample, 0.5) / coldBatchMs),
      budget: { atMost: 0.067 },
      observations: TEMPLATE_BATCHES,
    },
    ratioRow("private memory of a VM from a template over a cold one", rounds, ["templateBytes", "coldBytes"], 0.25),
  ];
}

function ratioRow(
  what: string,
  rounds: readonly Round[],
  [value, over]: readonly [keyof Round, keyof Round],
  atMost: number,
): BenchmarkRow {
  const interval = bootstrap(rounds, (sample) => p50(sample, value) / p50(sample, over));
  return { what, unit: "×", interval, budget: { atMost }, observations: rounds.length };
}

function p50(sample: readonly Round[], field: keyof Round): number {
  return quantile(
    sample.map((round) => round[field]),
    0.5,
  );
}

async function measureOne(vms: Vms, name: string, request: object): Promise<{ ms: number; bytes: number }> {
  const start = performance.now();
  const [id = ""] = await createReady(vms, [name], request);
  const ms = performance.now() - start;
  const bytes = await readPrivateBytes(id);
  await removeAll(vms, [id]);
  return { ms, bytes };
}

async function measureBatch(vms: Vms, kind: string, request: object): Promise<number> {
  const names = Array.from({ length: BATCH }, (_, index) => `${kind}-batch-${index}`);
  const start = performance.now();
  const ids = await createReady(vms, names, request);
  const elapsedMs = performance.now() - start;
  await removeAll(vms, ids);
  return elapsedMs;
}

/** Resolves with their IDs when all guests have reported that they are ready. */
async function createReady(vms: Vms, names: readonly string[], request: object): Promise<readonly string[]> {
  const created = await Promise.all(names.map((name) => vms.createVm({ ...request, name })));
  const ids = created.map(({ vm }) => vm?.id ?? "");
  const waiting = new Set(ids);
  const abort = new AbortController();
  try {
    for await (const { event } of vms.watchVms({}, { signal: abort.signal })) {
      if (event.case === "changed" && event.value.status?.state === VmState.RUNNING) waiting.delete(event.value.id);
      if (waiting.size === 0) break;
    }
  } finally {
    abort.abort();
  }
  return ids;
}

async function removeAll(vms: Vms, ids: readonly string[]): Promise<void> {
  const waiting = new Set(ids);
  const abort = new AbortController();
  await Promise.all(ids.map((vm) => vms.deleteVm({ vm, force: true })));
  try {
    for await (const { event } of vms.watchVms({}, { signal: abort.signal })) {
      if (event.case === "deleted") waiting.delete(event.value);
      if (event.case === "synced") for (const vm of waiting) if (!(await exists(vms, vm))) waiting.delete(vm);
      if (waiting.size === 0) break;
    }
  } finally {
    abort.abort();
  }
}

async function exists(vms: Vms, vm: string): Promise<boolean> {
  return vms.getVm({ vm }).then(
    () => true,
    () => false,
  );
}

/** Memory that only this VM's hypervisor uses. */
async function readPrivateBytes(vmId: string): Promise<number> {
  for (const pid of await readdir("/proc")) {
    const commandLine = /^\d+$/.test(pid) ? await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "") : "";
    if (!/^[^\0]*qemu-system/.test(commandLine) || !commandLine.includes(vmId)) continue;
    const rollup = await readFile(`/proc/${pid}/smaps_rollup`, "utf8");
    const sizes = rollup.matchAll(/^Private_(?:Clean|Dirty):\s+(\d+) kB/gm);
    return sizes.reduce((bytes, [, size]) => bytes + Number(size) * 1024, 0);
  }
  throw new Error(`VM ${vmId} has no hypervisor`);
}
