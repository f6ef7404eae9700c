/** Keeps what one node writes within its share of the store, because an agent is not trusted. */
import { type DescMessage, type MessageShape, toBinary } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { VmStatusRecordSchema, type VmStatusRecord } from "#gen/store/blixard/store/v1/records_pb.ts";
import { vmStatusMapping } from "#wire/vm-status-codec.ts";
import type { Orphan, StoreView } from "../cache/store-view.ts";
import { createWriteRates } from "./write-rates.ts";

export const nodeShareLimits = {
  /** This limits a registration, and a report that is not about an orphan. Real ones have a few KiB. */
  recordBytes: 128 * 1024,
  orphans: 4_096,
  orphanBytes: 64 * 2 ** 20,
} as const;

interface Writer {
  readonly nodeId: string;
  readonly signal: AbortSignal;
}

export interface NodeShare {
  /** Resolves when it may be stored. @throws BlixardError REQUEST_TOO_LARGE */
  admit<S extends DescMessage>(schema: S, message: MessageShape<S>, writer: Writer): Promise<void>;
  /** @throws BlixardError REQUEST_TOO_LARGE, QUOTA_EXCEEDED */
  admitStatus(status: VmStatusRecord, writer: Writer): Promise<void>;
}

export function createNodeShare(view: () => Pick<StoreView, "orphans">, clock: Clock): NodeShare {
  const awaitRate = createWriteRates(clock);
  const sizes = new WeakMap<Orphan, number>();
  const sizeOfOrphan = (orphan: Orphan): number =>
    sizes.getOrInsertComputed(orphan, () => toBinary(VmStatusRecordSchema, vmStatusMapping.toWire(orphan)).length);

  function requireRoom(nodeId: string, vmId: string, bytes: number): void {
    const others = [
      ...view()
        .orphans()
        .filter((each) => each.nodeId === nodeId && each.vmId !== vmId),
    ];
    const totalBytes = others.reduce((sum, each) => sum + sizeOfOrphan(each), bytes);
    if (others.length < nodeShareLimits.orphans && totalBytes <= nodeShareLimits.orphanBytes) return;
    throw new BlixardError("QUOTA_EXCEEDED", `node ${nodeId} has reported ${others.length} orphans already`, {
      hint: "Restore or purge some of those in `blixard trash list`, and restart the node's daemon. It keeps the data of the others meanwhile.",
    });
  }

  const admit: NodeShare["admit"] = async (schema, message, { nodeId, signal }) => {
    const { length } = toBinary(schema, message);
    if (length > nodeShareLimits.recordBytes)
      throw new BlixardError("REQUEST_TOO_LARGE", `a ${schema.name} of ${length} bytes is too large for the store`);
    await awaitRate(nodeId, length, signal);
  };

  return {
    admit,
    async admitStatus(status, writer) {
      if (status.orphan === undefined) return admit(VmStatusRecordSchema, status, writer);
      const { nodeId, signal } = writer;
      const { length } = toBinary(VmStatusRecordSchema, status);
      await awaitRate(nodeId, length, signal);
      if (!status.removed) requireRoom(nodeId, status.vmId, length);
    },
  };
}
