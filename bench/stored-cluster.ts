/** Writes a large cluster to a store: live nodes and running VMs. */
import type { VmIntent } from "#model/vm/vm.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import {
  assignmentCodec,
  imageUserCodec,
  placementCodec,
  vmIntentCodec,
  vmNameCodec,
  vmStatusCodec,
} from "#store/records/codecs.ts";
import { createImageRepository } from "#store/repositories/image-repository.ts";
import { assignmentKey, imageUserKey, placementKey, statusKey, vmKey, vmNameKey } from "#store/kv/keys.ts";
import type { KeyValueStore, StoreOperation } from "#store/kv/key-value-store.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { newIntent } from "#model/image/vm-from-image.ts";
import { vmIdOf } from "#store/repositories/vm-repository.ts";
import { aPlacement, primaryAssignment } from "#test/support/placement-fixtures.ts";
import { anImage, aRegistration, aStatus } from "#test/support/store-fixtures.ts";

export interface ClusterSize {
  readonly nodes: number;
  readonly vms: number;
}

/** etcd accepts 128 operations in a transaction, and a VM has six records. */
const VMS_PER_TRANSACTION = 20;
const CONCURRENCY = 8;
/** Until the simulated nodes renew their leases themselves. */
const LEASE_TTL_MS = 3_600_000;

export const nodeIdAt = (index: number): string => `node-${index}`;

export function registrationOf(nodeId: string) {
  return aRegistration({
    id: nodeId,
    capacity: { vcpus: 1024, memoryBytes: 4 * 1024 ** 4, diskBytes: 10 * 1024 ** 4 },
    driver: "simulated",
    server: false,
    apiAddress: undefined,
    guestLease: { witnesses: [] },
  });
}

export async function storeCluster(store: KeyValueStore, { nodes, vms }: ClusterSize): Promise<void> {
  await createImageRepository(store).create(anImage());
  const repository = createNodeRepository(store);
  await inParallel(range(0, nodes), async (index) => {
    const registration = registrationOf(nodeIdAt(index));
    await repository.register({ registration, instanceId: "stored", leaseTtlMs: LEASE_TTL_MS });
  });
  await storeVms(store, 0, vms, (index) => nodeIdAt(index % nodes));
}

/** Writes VMs from number `first` on. Without a node, they wait for the scheduler. */
export async function storeVms(
  store: KeyValueStore,
  first: number,
  count: number,
  nodeIdOf: (index: number) => string | undefined,
): Promise<void> {
  const starts = range(0, Math.ceil(count / VMS_PER_TRANSACTION)).map((part) => first + part * VMS_PER_TRANSACTION);
  await inParallel(starts, async (start) => {
    const indexes = range(start, Math.min(start + VMS_PER_TRANSACTION, first + count));
    const success = indexes.flatMap((index) => recordsOf(intentAt(index), nodeIdOf(index)));
    await store.transact({ compare: [], success });
  });
}

function intentAt(index: number): VmIntent {
  const operationId = `stored-${index}`;
  const request = {
    project: "default",
    operationId,
    requestDigest: "",
    timeMs: Date.now(),
    trace: undefined,
    caller: "user ada",
  };
  const spec = parseVmSpec({ image: "demo" });
  return newIntent(vmIdOf(operationId), { ...request, name: `vm-${index}`, spec, desiredState: "running" }, anImage());
}

function recordsOf(intent: VmIntent, nodeId: string | undefined): readonly StoreOperation[] {
  const { id, name, createTimeMs: timeMs } = intent;
  const put = (key: string, value: Uint8Array): StoreOperation => ({ kind: "put", key, value });
  const requested = [
    put(vmKey(id), vmIntentCodec.encode(intent)),
    put(vmNameKey(name), vmNameCodec.encode({ vmId: id })),
    put(imageUserKey(intent.spec.image, id), imageUserCodec.encode({ vmId: id })),
  ];
  if (nodeId === undefined) return requested;
  const placement = aPlacement({
    vmId: id,
    nodeId,
    timeMs,
    history: [{ timeMs, nodeId, choiceCount: 1, refusals: [], move: undefined }],
  });
  return [
    ...requested,
    put(placementKey(id), placementCodec.encode(placement)),
    put(assignmentKey(nodeId, id), assignmentCodec.encode(primaryAssignment(intent))),
    put(statusKey(nodeId, id), vmStatusCodec.encode(aStatus({ vmId: id, nodeId }))),
  ];
}

export async function inParallel<T>(items: Iterable<T>, work: (item: T) => Promise<void>): Promise<void> {
  const rest = Iterator.from(items);
  // Workers share one iterator: each takes the next item.
  await Promise.all(
    Array.from({ length: CONCURRENCY }, async () => {
      for (const item of rest) await work(item);
    }),
  );
}

function range(start: number, end: number): number[] {
  return Array.from({ length: end - start }, (_, index) => start + index);
}
