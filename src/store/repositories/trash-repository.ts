/** Restores and purges items of the trash, once for each operation ID. */
import { create } from "@bufbuild/protobuf";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { TrashAnswerRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { imageOfVm } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import { addUsage, noUsage } from "#model/quota.ts";
import { newestOperation, planRequest } from "#model/vm/vm-assignments.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { catchUp } from "../cache/read-back.ts";
import type { StoreView } from "../cache/store-view.ts";
import type { Transaction } from "../kv/key-value-store.ts";
import { imageKey, vmKey, vmNameKey } from "../kv/keys.ts";
import { vmIntentCodec } from "../records/codecs.ts";
import { createRecordCodec } from "../records/record-codec.ts";
import { viewAfter } from "../writes/joined-objects.ts";
import { type Answered, type Once, type Operation, settleOnce } from "../writes/operations.ts";
import { type PlacementWrite, toPlacementWrite } from "../writes/placement-write.ts";
import { absent, combine, putRecord, unchanged } from "../writes/transaction-parts.ts";
import type { VmWriter, WriterOptions } from "../writes/vm-writer.ts";
import { planObjectWrite } from "./object-repository.ts";
import { putNewVm } from "./vm-repository.ts";

export interface RestoredObject {
  readonly kind: Kind;
  readonly before: ObjectOf;
  readonly after: ObjectOf;
}

export type TrashWrite = { readonly answer: TrashItem } & (
  | {
      readonly kind: "object";
      readonly change: Omit<RestoredObject, "after"> & { readonly after: ObjectOf | undefined };
    }
  | {
      readonly kind: "vm";
      readonly write: PlacementWrite;
      /** With an intent, the VM exists again. */
      readonly intent?: VmIntent;
      /** These come back in the same transaction. */
      readonly restored?: readonly RestoredObject[];
    }
);

/**
 * @param plan may throw to refuse, and is called again if something has changed
 * @throws BlixardError OPERATION_ID_REUSED, QUOTA_EXCEEDED, STORE_*; errors of `plan` and of `VmWriter`
 */
export type TrashRepository = (
  what: string,
  operation: Operation,
  plan: (view: StoreView) => TrashWrite,
  signal?: AbortSignal,
) => Promise<Answered<TrashItem>>;

const answerCodec = createRecordCodec({
  schema: TrashAnswerRecordSchema,
  toWire: (item: TrashItem) => create(TrashAnswerRecordSchema, { item }),
  fromWire({ item }) {
    if (item === undefined) throw new BlixardError("STORE_CORRUPT", "the answer has no item");
    return item;
  },
});

export function createTrashRepository(options: WriterOptions & { readonly writeVm: VmWriter }): TrashRepository {
  const { store, cache, writeVm, withinQuota } = options;

  function send(write: TrashWrite, once: Once<TrashItem>, signal: AbortSignal | undefined) {
    if (write.kind === "object") {
      const planned = planObjectWrite(cache.snapshot(), write.change.kind, write.change);
      return withinQuota(planned.growth, once(write.answer, planned), { signal });
    }
    if (write.intent !== undefined) {
      const { restored = [] } = write;
      const objects = restored.map((change) => planObjectWrite(cache.snapshot(), change.kind, change));
      const transactionOf = (intent: VmIntent) =>
        once(write.answer, combine([...objects, toRestoration(cache.snapshot(), write.write, intent)]));
      const otherChanges = {
        applyTo: (view: StoreView) => restored.reduce((last, change) => viewAfter(last, change.kind, change), view),
        usage: objects.map(({ growth }) => growth.usage).reduce(addUsage, noUsage),
      };
      return writeVm({ before: undefined, next: write.intent }, transactionOf, { signal, otherChanges });
    }
    const { compare, operations } = toPlacementWrite(write.write);
    const { value: intent, modRevision } = write.write.records.vm;
    const created = modRevision === 0n ? [putRecord(vmKey(intent.id), vmIntentCodec, intent)] : [];
    const growth = { project: intent.project, title: `VM ${intent.name}`, usage: noUsage };
    const transaction = once(write.answer, { compare, success: [...created, ...operations] });
    // The store keeps rewritten assignments as history, but a purge must always be possible.
    return write.write.request ? withinQuota(growth, transaction, { signal }) : store.transact(transaction, { signal });
  }

  return (what, operation, plan, signal) =>
    settleOnce(store, { what, operation, codec: answerCodec, options: { signal } }, async (once) => {
      // Another server may have completed the deletion just now.
      await catchUp(options, signal);
      return send(plan(cache.snapshot()), once, signal);
    });
}

/** The VM gets its name and its image back. */
function toRestoration(view: StoreView, write: PlacementWrite, intent: VmIntent): Transaction {
  const nameKey = vmNameKey(qualifiedName(intent));
  const image = imageOfVm(intent);
  const { compare, operations } = toPlacementWrite({
    ...write,
    records: { ...write.records, vm: { ...write.records.vm, value: intent } },
    request: planRequest({ intent, placement: write.placement }, newestOperation(intent).trace),
  });
  return {
    compare: [...compare, absent(nameKey), unchanged(imageKey(image), view.images.get(image))],
    success: [...putNewVm(intent), ...operations],
  };
}
