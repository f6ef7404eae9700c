/** A user's request that changes where a VM or its disks are, in one transaction, once for each operation ID. */
import { noUsage } from "#model/quota.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { vmAnswerCodec } from "../records/operation-codec.ts";
import type { ControlWrite } from "./control-batch.ts";
import { type Operation, operationIdReused, settleOnce } from "./operations.ts";
import type { QuotaGate } from "./quota-gate.ts";

export interface VmRequest extends Operation {
  /** Name or ID. */
  readonly vm: string;
}

export interface VmRequestDone {
  readonly vm: Vm;
  readonly revision: bigint;
}

/**
 * @param verb for messages, for example "migrate"
 * @param plan decides on the current state, and may throw to refuse
 * @throws BlixardError OPERATION_ID_REUSED, STORE_*
 */
export function applyVmRequest(
  { store, withinQuota }: { readonly store: KeyValueStore; readonly withinQuota: QuotaGate },
  verb: string,
  operation: VmRequest,
  plan: () => { readonly write: ControlWrite; readonly answer: Vm },
  options?: CallOptions,
): Promise<VmRequestDone> {
  return settleOnce<Vm, VmRequestDone>(
    store,
    {
      what: `${verb} VM ${operation.vm}`,
      operation,
      codec: vmAnswerCodec,
      async attempt(once) {
        const { answer, write } = plan();
        // It takes nothing from the quotas, but the store keeps the rewritten assignment as history.
        const result = await withinQuota(
          { project: answer.intent.project, title: `VM ${answer.intent.name}`, usage: noUsage },
          { compare: [once.compare, ...write.compare], success: [...write.operations, once.record(answer)] },
          options,
        );
        return result.succeeded ? { value: { vm: answer, revision: result.revision } } : undefined;
      },
      repeat(vm, revision) {
        const { id, name } = vm.intent;
        if (operation.vm === id || operation.vm === name) return { vm, revision };
        throw operationIdReused(operation.operationId, `${verb} VM ${name}`);
      },
    },
    options,
  );
}
