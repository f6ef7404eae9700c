/** Restores and purges deleted VMs and volumes, once for each operation ID. */
import { create } from "@bufbuild/protobuf";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { TrashAnswerRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { imageOfVm } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { catchUp } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { WatchCache } from "../cache/watch-cache.ts";
import type { KeyValueStore, Transaction } from "../kv/key-value-store.ts";
import { assignmentKey, imageKey, imageUserKey, placementKey, vmKey, vmNameKey } from "../kv/keys.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import { createRecordCodec, type Versioned } from "../records/record-codec.ts";
import { imageUserCodec, vmIntentCodec, vmNameCodec } from "../records/vm-codec.ts";
import { type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import type { QuotaGate } from "../writes/quota-gate.ts";
import { absent, putRecord, unchanged } from "../writes/transaction-parts.ts";
import type { VmWriter } from "../writes/vm-writer.ts";
import { planObjectWrite } from "./object-repository.ts";

export type TrashWrite = { readonly answer: TrashItem } & (
  | { readonly kind: "volume"; readonly before: VolumeObject; readonly after: VolumeObject }
  | {
      readonly kind: "vm";
      readonly nodeId: string;
      readonly before: Versioned<VmAssignment>;
      readonly after: VmAssignment;
      /** The VM exists again. */
      readonly restored?: { readonly intent: VmIntent; readonly placement: VmPlacement };
    }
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
    const { nodeId, before, after, restored } = write;
    const { vmId } = after;
    const key = assignmentKey(nodeId, vmId);
    const compare = [unchanged(key, before), absent(vmKey(vmId))];
    const success = [putRecord(key, assignmentCodec, after)];
    if (restored === undefined) return store.transact(withOnce({ compare, success }), { signal });
    const [nameKey, image] = [vmNameKey(qualifiedName(restored.intent)), imageOfVm(restored.intent)];
    const transactionOf = (intent: VmIntent): Transaction =>
      withOnce({
        compare: [...compare, absent(nameKey), unchanged(imageKey(image), cache.snapshot().images.get(image))],
        success: [
          putRecord(vmKey(vmId), vmIntentCodec, intent),
          putRecord(nameKey, vmNameCodec, { vmId }),
          putRecord(imageUserKey(image, vmId), imageUserCodec, { vmId }),
          putRecord(placementKey(vmId), placementCodec, restored.placement),
          ...success,
        ],
      });
    return writeVm({ before: undefined, next: restored.intent }, transactionOf, { signal });
  }

  return (what, operation, plan, signal) =>
    settleOnce<TrashItem, TrashWritten>(
      store,
      {
        what,
        operation,
        codec: answerCodec,
        async attempt(once) {
          // Another server may have completed the deletion just now.
          await catchUp(store, cache, clock, signal ?? new AbortController().signal);
          const write = plan(cache.snapshot());
          const { succeeded, revision } = await send(write, once, signal);
          return succeeded ? { value: { item: write.answer, revision } } : undefined;
        },
        repeat: (item, revision) => ({ item, revision }),
      },
      { signal },
    );
}
