/** A user's request that changes where a VM or its disks are, in one transaction, once for each operation ID. */
import type { Vm } from "#model/vm/vm.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { vmAnswerCodec } from "../records/operation-codec.ts";
import type { ControlWrite } from "./control-batch.ts";
import { type Operation, operationIdReused, settleOnce } from "./operations.ts";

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
  store: KeyValueStore,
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
        const result = await store.transact(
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
