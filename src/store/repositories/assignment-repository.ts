/** Reads the assignments of a node. `placement-write.ts` writes them. */
import type { VmAssignment } from "#model/vm/vm.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { assignmentPrefix } from "../kv/keys.ts";
import { assignmentCodec } from "../records/placement-codec.ts";

export interface AssignmentRepository {
  /** Each is decoded when it is read, so that the caller can pause. */
  list(
    nodeId: string,
    options?: CallOptions,
  ): Promise<{ readonly revision: bigint; readonly assignments: IteratorObject<VmAssignment> }>;
}

export function createAssignmentRepository(store: KeyValueStore): AssignmentRepository {
  return {
    async list(nodeId, options) {
      const { revision, entries } = await store.range(assignmentPrefix(nodeId), options);
      return { revision, assignments: entries.values().map((entry) => assignmentCodec.decode(entry).value) };
    },
  };
}
