/** A metric of the leader with one series for each VM whose value is not 0. */
import type { Vm } from "#model/vm/vm.ts";
import { intentAttributes } from "#model/telemetry/vm-attributes.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { GaugeCell } from "#telemetry/port.ts";

export interface VmGauge {
  follow(view: StoreView, vmId: string): void;
  /** A pass over everything does not look at VMs that were deleted. */
  forgetDeleted(view: StoreView): void;
  clear(): void;
}

export function createVmGauge(
  bind: (attributes: ReturnType<typeof intentAttributes>) => GaugeCell,
  valueOf: (vm: Vm, view: StoreView) => number,
): VmGauge {
  const cells = new Map<string, GaugeCell>();

  function remove(vmId: string): void {
    cells.get(vmId)?.remove();
    cells.delete(vmId);
  }

  return {
    follow(view, vmId) {
      const vm = view.vm(vmId);
      const value = vm === undefined ? 0 : valueOf(vm, view);
      if (vm === undefined || value === 0) return remove(vmId);
      const attributes = intentAttributes(vm.intent);
      cells.getOrInsertComputed(vmId, () => bind(attributes)).set(value);
    },
    forgetDeleted({ intents }) {
      for (const vmId of cells.keys()) if (!intents.has(vmId)) remove(vmId);
    },
    clear() {
      for (const vmId of cells.keys()) remove(vmId);
    },
  };
}
