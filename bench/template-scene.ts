/** What the benchmarks of templates share: a node with a template, and VMs that start from it or boot. */
import { createClient, type Client } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import type { TestNode } from "#test/support/test-node.ts";
import { connectToNode } from "./connect-to-node.ts";

export type Vms = Client<typeof VmService>;

const MEMORY_BYTES = 256 * 2 ** 20;

export const NODE_TOML =
  `[node]\nid = "bench"\nbind = "127.0.0.1:0"\nvcpu_overcommit = 64\n[runtime]\naccelerator = "tcg"\n` +
  `[observability.metrics.http_server]\nenabled = true\nbind = "127.0.0.1:0"\n`;
export const COLD = { spec: { image: "demo", memoryBytes: BigInt(MEMORY_BYTES), bootTimeout: { seconds: 900n } } };
export const FROM_TEMPLATE = { template: "ready" };

export async function prepareTemplate(node: TestNode): Promise<Vms> {
  await importDemoImage(node);
  const transport = createGrpcTransport(await connectToNode(node));
  const vms = createClient(VmService, transport);
  await createReady(vms, ["source"], COLD);
  await createClient(TemplateService, transport).createTemplate({ name: "ready", vm: "source" });
  // VMs share the pages of their template. Those of a single VM would count as its own.
  await createReady(vms, ["neighbour"], FROM_TEMPLATE);
  return vms;
}

/** Resolves with their IDs when all guests have reported that they are ready. */
export async function createReady(vms: Vms, names: readonly string[], request: object): Promise<readonly string[]> {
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

export async function removeAll(vms: Vms, ids: readonly string[]): Promise<void> {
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
