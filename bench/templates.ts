/**
 * Measures what a template saves: the time from the create call to a ready guest, and the guest's memory, compared with
 * the same guest after a normal boot, in strictly alternating rounds. The last row is what Blixard adds to the same
 * restore by QEMU alone.
 */
import { once } from "node:events";
import { open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { findTool } from "#process/find-tool.ts";
import { spawnProcess } from "#process/spawn.ts";
import { createGuestAgent } from "#runtime/qemu/guest/guest-agent.ts";
import { createGuestIdentity } from "#runtime/qemu/guest/guest-identity.ts";
import { loadState } from "#runtime/qemu/monitor/state-stream.ts";
import { planChannels, planQemuArguments, type QemuPlan, stateAddress } from "#runtime/qemu/plan/qemu-arguments.ts";
import { connectQmp } from "#runtime/qemu/monitor/qmp-client.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { testTools } from "#test/support/qemu-scene.ts";
import { TestNode } from "#test/support/test-node.ts";
import { connectToNode } from "./connect-to-node.ts";
import type { BenchmarkRow } from "./report.ts";
import { bootstrap, median, quantile } from "./statistics.ts";

const ROUNDS = 15;
/** On a busy machine, the guests of all rounds would boot for an hour. */
const MINIMUM_ROUNDS = 5;
const ROUNDS_MS = 240_000;
/** A difference of a few milliseconds needs more rounds, and these are short. */
const RESTORE_ROUNDS = 60;
const BATCH = 50;
const TEMPLATE_BATCHES = 5;
const MEMORY_BYTES = 256 * 2 ** 20;

interface Round {
  readonly coldMs: number;
  readonly templateMs: number;
  readonly coldBytes: number;
  readonly templateBytes: number;
}

interface Clients {
  readonly vms: Client<typeof VmService>;
  readonly node: TestNode;
}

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
  const clients = { vms: createClient(VmService, transport), node };
  await createReady(clients.vms, ["source"], COLD);
  await createClient(TemplateService, transport).createTemplate({ name: "ready", vm: "source" });
  // VMs share the pages of their template. Those of a single VM would count as its own.
  await createReady(clients.vms, ["neighbour"], FROM_TEMPLATE);
  const { image } = await createClient(ImageService, transport).getImage({ name: "ready" });
  const pathOf = (role: ImageFileRole): string =>
    join(node.dataDirectory, "images", "files", image?.files.find((file) => file.role === role)?.sha256 ?? "");
  const files = [pathOf(ImageFileRole.MEMORY), pathOf(ImageFileRole.DEVICES)] as const;
  const rounds: Round[] = [];
  // The first round warms up.
  const start = performance.now();
  for (let round = 0; round <= ROUNDS; round++) {
    if (round > MINIMUM_ROUNDS && performance.now() - start > ROUNDS_MS) break;
    const cold = await measureOne(clients, `cold-${round}`, COLD);
    const template = await measureOne(clients, `template-${round}`, FROM_TEMPLATE);
    if (round === 0) continue;
    const bytes = { coldBytes: cold.bytes, templateBytes: template.bytes };
    rounds.push({ coldMs: cold.ms, templateMs: template.ms, ...bytes });
  }
  const addedMs: number[] = [];
  while (addedMs.length < RESTORE_ROUNDS) {
    const { ms } = await measureOne(clients, `restored-${addedMs.length}`, FROM_TEMPLATE);
    addedMs.push(ms - (await restoreBare(files)));
  }
  // The cold starts take minutes, so they are measured once, between the others.
  const templateBatchesMs = [await measureBatch(clients.vms, "template", FROM_TEMPLATE)];
  const coldBatchMs = await measureBatch(clients.vms, "cold", COLD);
  while (templateBatchesMs.length < TEMPLATE_BATCHES) {
    templateBatchesMs.push(await measureBatch(clients.vms, "template", FROM_TEMPLATE));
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
    {
      what: "added to the restore by a bare QEMU, p50",
      unit: "ms",
      interval: bootstrap(addedMs, median),
      budget: { atMost: 50 },
      observations: RESTORE_ROUNDS,
    },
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

async function measureOne({ vms }: Clients, name: string, request: object): Promise<{ ms: number; bytes: number }> {
  const start = performance.now();
  const [id = ""] = await createReady(vms, [name], request);
  const ms = performance.now() - start;
  const bytes = await readPrivateBytes(id);
  await removeAll(vms, [id]);
  return { ms, bytes };
}

async function measureBatch(vms: Clients["vms"], kind: string, request: object): Promise<number> {
  const names = Array.from({ length: BATCH }, (_, index) => `${kind}-batch-${index}`);
  const start = performance.now();
  const ids = await createReady(vms, names, request);
  const elapsedMs = performance.now() - start;
  await removeAll(vms, ids);
  return elapsedMs;
}

/** Resolves with their IDs when all guests have reported that they are ready. */
async function createReady(vms: Clients["vms"], names: readonly string[], request: object): Promise<readonly string[]> {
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

async function removeAll(vms: Clients["vms"], ids: readonly string[]): Promise<void> {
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

async function exists(vms: Clients["vms"], vm: string): Promise<boolean> {
  return vms.getVm({ vm }).then(
    () => true,
    () => false,
  );
}

/** Memory that only this VM's hypervisor uses. */
async function readPrivateBytes(vmId: string): Promise<number> {
  for (const pid of await readdir("/proc")) {
    const commandLine = /^\d+$/.test(pid) ? await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "") : "";
    if (!commandLine.includes("qemu-system") || !commandLine.includes(vmId)) continue;
    const rollup = await readFile(`/proc/${pid}/smaps_rollup`, "utf8");
    const sizes = rollup.matchAll(/^Private_(?:Clean|Dirty):\s+(\d+) kB/gm);
    return sizes.reduce((bytes, [, size]) => bytes + Number(size) * 1024, 0);
  }
  throw new Error(`VM ${vmId} has no hypervisor`);
}

/** Starts the same guest with the same devices, until its agent has responded. */
async function restoreBare(paths: readonly [memory: string, devices: string]): Promise<number> {
  const clock = createSystemClock();
  const plan: QemuPlan = {
    ...{ vmId: "bare", vmName: "bare", hostname: "bare", accelerator: "tcg", vcpus: 1, memoryBytes: MEMORY_BYTES },
    ...{ machineType: "q35", kernel: { hasInitrd: true }, firmware: "bios", disks: [], network: undefined },
    ...{ traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01`, hasBaggage: false, hasSeed: false, hasSsh: true },
    memory: { kind: "private" },
  };
  const files = await Promise.all([open(paths[0], "r"), open(paths[1], "r")]);
  const start = performance.now();
  const child = await spawnProcess({
    command: findTool("qemu-system-x86_64", testTools),
    args: planQemuArguments(plan),
    extra: [...planChannels(plan).map(() => "pipe" as const), ...files.map((file) => file.fd)],
    parentDeathSignal: "KILL",
  });
  const [monitor, channel] = child.extra;
  if (monitor === undefined || channel === undefined) throw new Error("QEMU has no channels");
  try {
    const limits = { memoryBytes: MEMORY_BYTES, ageSeconds: () => 1 };
    const agent = createGuestAgent({ stream: channel, session: "bare", limits, onReady: () => undefined });
    const { execute } = await connectQmp({ stream: monitor, session: "bare", onEvent: () => undefined });
    await execute("x-exit-preconfig");
    const signal = AbortSignal.timeout(60_000);
    await loadState({ execute, clock, signal, uri: stateAddress(plan), hasMemoryFile: true });
    await execute("cont");
    await agent.renew(createGuestIdentity("bare", plan), clock);
    return performance.now() - start;
  } finally {
    child.kill("SIGKILL");
    await child.exited;
    for (const file of files) await file.close();
    if (!channel.closed) await once(channel, "close");
  }
}
