/** Reads one VM for `followStates`. The client for programs uses it too, so it runs on Node.js 20. */
import type { CallOptions, Client } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import type { Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

/** Yields the VM and each of its changes, and undefined when it no longer exists. */
export async function* readVmStates(
  vms: Client<typeof VmService>,
  id: string,
  call: CallOptions,
): AsyncGenerator<Vm | undefined> {
  let exists = false;
  try {
    for await (const { event } of vms.watchVms({ vm: id }, call)) {
      if (event.case === "changed") {
        exists = true;
        yield event.value;
      } else if (event.case === "deleted" || !exists) yield undefined;
    }
  } catch (error) {
    if (fromRpcError(error).code !== "VM_NOT_FOUND") throw error;
    yield undefined;
  }
}

export function requireVm({ vm }: { readonly vm?: Vm | undefined }): Vm {
  if (vm === undefined) throw new BlixardError("INTERNAL", "the node's response has no VM");
  return vm;
}
