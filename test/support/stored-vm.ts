/** A VM as the watch cache has it. */
import type { Vm, VmIntent, VmStatus } from "#model/vm/vm.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import { intentOf } from "./cache-scene.ts";
import { aStatus } from "./store-fixtures.ts";
import { aPlacement } from "./placement-fixtures.ts";

export interface VmParts {
  readonly intent?: Partial<VmIntent>;
  readonly placement?: Partial<VmPlacement>;
  readonly status?: Partial<VmStatus>;
}

const intent = intentOf("", 1);

/** By default, it runs on node-1. Its ID is `id-NAME`. */
export function aStoredVm(name: string, parts: VmParts = {}): Vm {
  const status = aStatus({ vmId: `id-${name}`, ...parts.status });
  return {
    intent: { ...intent, id: status.vmId, name, ...parts.intent },
    placement: aPlacement({ vmId: status.vmId, nodeId: status.nodeId, ...parts.placement }),
    status,
  };
}
