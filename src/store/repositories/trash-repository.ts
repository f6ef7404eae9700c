/** Restores and purges items of the trash, once for each operation ID. */
import { create } from "@bufbuild/protobuf";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { TrashAnswerRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { imageOfVm } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import { noUsage } from "#model/quota.ts";
import { newestOperation, planRequest } from "#model/vm/vm-assignments.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { catchUp } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { WatchCache } from "../cache/watch-cache.ts";
import type { KeyValueStore, Transaction } from "../kv/key-value-store.ts";
import { imageKey, imageUserKey, vmKey, vmNameKey } from "../kv/keys.ts";
import { createRecordCodec } from "../records/record-codec.ts";
import { imageUserCodec, vmIntentCodec, vmNameCodec } from "../records/vm-codec.ts";
import { type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import { type PlacementWrite, toPlacementWrite } from "../writes/placement-write.ts";
import type { QuotaGate } from "../writes/quota-gate.ts";
import { absent, putRecord, unchanged } from "../writes/transaction-parts.ts";
import type { VmWriter } from "../writes/vm-writer.ts";
import { planObjectWrite } from "./object-repository.ts";

export type TrashWrite = { readonly answer: TrashItem } & (
  | { readonly kind: "volume"; readonly before: VolumeObject; readonly after: VolumeObject }
  /** With an intent, the VM exists again. */
  | { readonly kind: "vm"; readonly write: PlacementWrite; readonly intent?: VmIntent }
);

export interface TrashWritten {
  readonly item: TrashItem;
  readonly revision: bigint;
}

/**
 * @param plan may throw to refuse, and is called again if something has changed
 * @throws BlixardError OPERATION_ID_REUSED, QUOTA_EXCEEDED, STORE_*; errors of `plan` and of `VmWriter`
 */
export type TrashRepository = (
  what: string,
  operation: Operation,
  plan: (view: StoreView) => TrashWrite,
  signal?: AbortSignal,
) => Promise<TrashWritten>;

export interface TrashRepositoryOptions {
  readonly store: KeyValueStore;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  readonly writeVm: VmWriter;
  readonly withinQuota: QuotaGate;
}

const answerCodec = createRecordCodec({
  schema: TrashAnswerRecordSchema,
  toWire: (item: TrashItem) => create(TrashAnswerRecordSchema, { item }),
  fromWire({ item }) {
    if (item === undefined) throw new BlixardError("STORE_CORRUPT", "the answer has no item");
    return item;
  },
});

export function createTrashRepository(options: TrashRepositoryOptions): TrashRepository {
  const { store, cache, clock, writeVm, withinQuota } = options;

  function send(write: TrashWrite, once: OncePart<TrashItem>, signal: AbortSignal | undefined) {
    const withOnce = ({ compare, success }: Transaction): Transaction => ({
      compare: [once.compare, ...compare],
      success: [once.record(write.answer), ...success],
    });
    if (write.kind === "volume") {
      const planned = planObjectWrite(cache.snapshot(), volumeKind, write);
      return withinQuota(planned.growth, withOnce(planned), { signal });
    }
    if (write.intent !== undefined) {
      const transactionOf = (intent: VmIntent) => withOnce(toRestoration(cache.snapshot(), write.write, intent));
      return writeVm({ before: undefined, next: write.intent }, transactionOf, { signal });
    }
    const { compare, operations } = toPlacementWrite(write.write);
    const { value: intent, modRevision } = write.write.records.vm;
    const created = modRevision === 0n ? [putRecord(vmKey(intent.id), vmIntentCodec, intent)] : [];
    const growth = { project: intent.project, title: `VM ${intent.name}`, usage: noUsage };
    const transaction = withOnce({ compare, success: [...created, ...operations] });
    // The store keeps rewritten assignments as history, but a purge must always be possible.
    return write.write.request ? withinQuota(growth, transaction, { signal }) : store.transact(transaction, { signal });
  }

  return (what, operation, plan, signal) =>
    settleOnce<TrashItem, TrashWritten>(
      store,
      { signal },
      {
        what,
        operation,
        codec: answerCodec,
        async attempt(once) {
          // Another server may have completed the deletion just now.
          await catchUp(store, cache, clock, signal ?? new AbortController().signal);
          const write = plan(cache.snapshot());
          const { succeeded, revision } = await send(write, once, signal);
          return succeeded ? { item: write.answer, revision } : undefined;
        },
        repeat: (item, revision) => ({ item, revision }),
      },
    );
}

/** The VM gets its name and its image back. */
function toRestoration(view: StoreView, write: PlacementWrite, intent: VmIntent): Transaction {
  const { id: vmId } = intent;
  const nameKey = vmNameKey(qualifiedName(intent));
  const image = imageOfVm(intent);
  const { compare, operations } = toPlacementWrite({
    ...write,
    records: { ...write.records, vm: { ...write.records.vm, value: intent } },
    request: planRequest({ intent, placement: write.placement }, newestOperation(intent).trace),
  });
  return {
    compare: [...compare, absent(nameKey), unchanged(imageKey(image), view.images.get(image))],
    success: [
      putRecord(vmKey(vmId), vmIntentCodec, intent),
      putRecord(nameKey, vmNameCodec, { vmId }),
      putRecord(imageUserKey(image, vmId), imageUserCodec, { vmId }),
      ...operations,
    ],
  };
}
