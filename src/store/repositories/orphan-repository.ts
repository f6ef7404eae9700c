/**
 * Adopts or deletes orphans: VMs on a node without a record in the store. Adoption creates the record again, deletion
 * records the deletion. In both cases, the node gets an assignment.
 */
import { BlixardError } from "#base/errors.ts";
import { imageNotFound } from "#model/not-found.ts";
import type { Vm, VmAssignment, VmIntent } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { imageOfVm } from "#model/image/image.ts";
import { qualifiedName } from "#model/project.ts";
import { assignmentKey, imageKey, imageUserKey, placementKey, statusKey, vmKey, vmNameKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { changeOnce, type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import { vmAnswerCodec } from "../records/operation-codec.ts";
import { assignmentCodec, placementCodec } from "../records/placement-codec.ts";
import { imageUserCodec, vmIntentCodec, vmNameCodec } from "../records/vm-codec.ts";
import { plainVmWriter } from "../writes/vm-writer.ts";
import { absent, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface OrphanAdopted {
  readonly vm: VmIntent;
  readonly revision: bigint;
}

/** Decides on an orphan in its current state. May throw to refuse. */
type Plan<T> = () => { readonly nodeId: string } & T;

export interface OrphanRepository {
  /**
   * Stores the VM with a placement on its node.
   * @throws BlixardError VM_NAME_TAKEN, IMAGE_NOT_FOUND, VM_NOT_FOUND if the node no longer has it, VM_STATE_CONFLICT
   * if it was adopted or deleted meanwhile, OPERATION_ID_REUSED, STORE_*
   */
  adopt(operation: Operation, plan: Plan<{ readonly vm: VmIntent }>, options?: CallOptions): Promise<OrphanAdopted>;
  /**
   * Stores that the node must delete the VM.
   * @throws BlixardError VM_STATE_CONFLICT if it was adopted meanwhile, OPERATION_ID_REUSED, STORE_*
   */
  delete(operation: Operation, plan: Plan<{ readonly deletion: VmAssignment }>, options?: CallOptions): Promise<bigint>;
}

export function createOrphanRepository(store: KeyValueStore, writeVm = plainVmWriter(store)): OrphanRepository {
  async function tryAdopt(
    { nodeId, vm }: { readonly nodeId: string; readonly vm: VmIntent },
    once: OncePart<Vm>,
    options?: CallOptions,
  ): Promise<{ value: OrphanAdopted } | undefined> {
    const { id, name, spec } = vm;
    const [nameKey, image] = [vmNameKey(qualifiedName(vm)), imageOfVm(vm)];
    const keys = [vmKey(id), nameKey, imageKey(image), statusKey(nodeId, id)];
    const placement = {
      vmId: id,
      nodeId,
      refusals: [],
      timeMs: vm.createTimeMs,
      attempts: 1,
      history: [],
      exits: [],
      epoch: 1,
      move: undefined,
    };
    const result = await writeVm(
      { before: undefined, next: vm },
      (intent) => ({
        compare: [
          once.compare,
          absent(vmKey(id)),
          absent(nameKey),
          { kind: "exists", key: imageKey(image) },
          { kind: "exists", key: statusKey(nodeId, id) },
          absent(assignmentKey(nodeId, id)),
        ],
        success: [
          putRecord(vmKey(id), vmIntentCodec, intent),
          putRecord(nameKey, vmNameCodec, { vmId: id }),
          putRecord(imageUserKey(image, id), imageUserCodec, { vmId: id }),
          putRecord(placementKey(id), placementCodec, placement),
          once.record(joinVm(intent, undefined, undefined)),
        ],
        failure: keys.map((key) => ({ kind: "get", key })),
      }),
      options,
    );
    if (result.succeeded) return { value: { vm: result.intent, revision: result.revision } };
    const [vmEntry, nameEntry, imageEntry, statusEntry] = result.gets;
    if (vmEntry !== undefined) throw adoptedMeanwhile(id);
    if (nameEntry !== undefined) {
      throw new BlixardError("VM_NAME_TAKEN", `a VM named ${name} already exists`, {
        field: "newName",
        hint: `Adopt it under another name: \`blixard orphan adopt ${id} --name NAME\`.`,
      });
    }
    if (imageEntry === undefined) throw imageNotFound(spec.image);
    if (statusEntry !== undefined) throw beingDeleted(id);
    throw new BlixardError("VM_NOT_FOUND", `node ${nodeId} no longer has VM ${id}`, {
      hint: "`blixard orphan list` shows all orphans.",
    });
  }

  return {
    adopt: (operation, plan, options) =>
      settleOnce<Vm, OrphanAdopted>(
        store,
        {
          what: "adopt a VM",
          operation,
          codec: vmAnswerCodec,
          attempt: (once) => tryAdopt(plan(), once, options),
          repeat: ({ intent }, revision) => ({ vm: intent, revision }),
        },
        options,
      ),
    delete: (operation, plan, options) =>
      changeOnce(
        store,
        {
          what: "delete a VM that the store had no record of",
          operation,
          async attempt(once) {
            const { nodeId, deletion } = plan();
            const { vmId } = deletion;
            const key = assignmentKey(nodeId, vmId);
            const [earlier, placed] = await Promise.all(
              [key, placementKey(vmId)].map((each) => store.get(each, options)),
            );
            // The store may know the VM on another node, if it was restored from before the VM moved.
            if (placed !== undefined && placementCodec.decode(placed).value.nodeId === nodeId)
              throw adoptedMeanwhile(vmId);
            const result = await store.transact(
              {
                compare: [once.compare, unchanged(placementKey(vmId), placed), unchanged(key, earlier)],
                success: [
                  // Another request may have recorded the deletion already.
                  ...(earlier === undefined ? [putRecord(key, assignmentCodec, deletion)] : []),
                  once.record,
                ],
              },
              options,
            );
            return result.succeeded ? result.revision : undefined;
          },
        },
        options,
      ),
  };
}

function adoptedMeanwhile(vmId: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `VM ${vmId} was adopted meanwhile`, {
    hint: `It is a normal VM now: \`blixard vm get ${vmId}\`.`,
  });
}

function beingDeleted(vmId: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", `VM ${vmId} is being deleted`, {
    hint: "`blixard orphan list` shows all orphans.",
  });
}
