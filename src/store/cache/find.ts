/** Finds the object that a request names, or throws an error. */
import { parseNodeId, parseVmReference } from "#model/names.ts";
import type { Node } from "#model/cluster/node.ts";
import { nodeNotFound, vmNotFound } from "#model/not-found.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "./store-view.ts";

/** @throws BlixardError VM_NOT_FOUND, INVALID_ARGUMENT */
export function findVm(view: Pick<StoreView, "findVm">, reference: string): Vm {
  const vm = view.findVm(parseVmReference(reference));
  if (vm === undefined) throw vmNotFound(reference);
  return vm;
}

/** @throws BlixardError NODE_NOT_FOUND, INVALID_ARGUMENT */
export function findNode(view: Pick<StoreView, "node">, reference: string): Node {
  const id = parseNodeId(reference);
  const node = view.node(id);
  if (node === undefined) throw nodeNotFound(id);
  return node;
}
