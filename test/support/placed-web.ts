/** Gives an API without control loops a VM named web in the state that a request needs. */
import assert from "node:assert/strict";
import type { DescService } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { DiskSet } from "#disks/rules/disk-set.ts";
import type { VmState, VmStatus } from "#model/vm/vm.ts";
import { placementKey } from "#store/kv/keys.ts";
import { placementCodec } from "#store/records/codecs.ts";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { assignVm } from "./assign-vm.ts";
import type { ApiFixture } from "./api-server.ts";
import { aRegistration, aReportOrder, aStatus } from "./store-fixtures.ts";
import { aDiskSet, aPlacement, diskSetId } from "./placement-fixtures.ts";

export interface Caller {
  readonly api: ApiFixture;
  client<S extends DescService>(service: S): Client<S>;
}

export const OLDER_DISKS_ID = diskSetId(7);

export function webWithOlderDisks(caller: Caller, state: VmState): Promise<void> {
  const older = aDiskSet({ id: OLDER_DISKS_ID, state: "found" });
  return placeWeb(caller, { state, observedGeneration: 1 }, [older]);
}

export function runningWeb(caller: Caller): Promise<void> {
  return placeWeb(caller, { state: "running" }, []);
}

async function placeWeb(
  { api, client }: Caller,
  reported: Partial<Pick<VmStatus, "state" | "observedGeneration">>,
  older: readonly DiskSet[],
): Promise<void> {
  const { vm } = await client(VmService).createVm({ name: "web", spec: { image: "demo" } });
  const vmId = vm?.id ?? "";
  const diskSets = older.map((set) => ({ ...set, ownerId: vmId }));
  const value = placementCodec.encode(aPlacement({ vmId, diskSets }));
  await api.store.transact({ compare: [], success: [{ kind: "put", key: placementKey(vmId), value }] });
  await assignVm(api.store, vmId);
  const status = aStatus({ vmId, ...reported });
  const revision = await createStatusRepository(api.store).report(status, aReportOrder());
  await api.cache.waitForRevision(revision ?? 0n);
}

export async function copiedWeb(caller: Caller): Promise<void> {
  await movableWeb(caller);
  const { cache, store } = caller.api;
  const { placement = assert.fail() } = cache.snapshot().findVm("web") ?? {};
  const diskCopy = { fromNodeId: "node-1", toNodeId: "node-2", toAddress: "", epoch: 2, timeMs: 0, reason: "" };
  const value = placementCodec.encode({ ...placement, diskCopy: { ...diskCopy, state: "complete" } });
  const put = { kind: "put", key: placementKey(placement.vmId), value } as const;
  await cache.waitForRevision((await store.transact({ compare: [], success: [put] })).revision);
}

/** There is another node. */
export async function movableWeb(caller: Caller): Promise<void> {
  await runningWeb(caller);
  const { cache, store } = caller.api;
  for (const id of ["node-1", "node-2"]) {
    const registration = aRegistration({ id, apiAddress: `${id}:7100` });
    await createNodeRepository(store).register({ registration, instanceId: id, leaseTtlMs: 600_000 });
  }
  const { intent } = cache.snapshot().findVm("web") ?? assert.fail("the VM exists");
  await cache.waitForRevision(await assignVm(store, intent.id));
}
