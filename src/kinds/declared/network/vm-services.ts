/** Finds the services that select a VM. `model/network/serving.ts` decides with them whether it serves. Pure. */
import type { NetworkService } from "#model/network/network.ts";
import { selects } from "#model/network/plan-connection.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { KindView, PinnedVm } from "../../kind.ts";
import { networkKind } from "./network.ts";
import { serviceKind, serviceOf } from "./service.ts";
import { keysOfLabels } from "#model/network/selector-keys.ts";

/** Returns the services that select the VM. */
export function servicesOf(view: KindView, { intent: { project, spec } }: Vm): readonly NetworkService[] {
  return spec.network.kind === "private" ? selecting(view, project, spec.network.network, spec.labels) : [];
}

/** Returns the members of a group with their services. Most members are alike, so those are found only once. */
export function membersWithServices(view: KindView, groupId: string) {
  const known = new Map<string, readonly NetworkService[]>();
  return view.vmsOwnedBy(groupId).map((vm) => {
    const key = JSON.stringify([vm.intent.owner?.version, vm.intent.spec.labels]);
    const services = known.get(key) ?? servicesOf(view, vm);
    known.set(key, services);
    return { vm, services };
  });
}

/** Returns the services that would select a VM with these settings. */
export function servicesOfPinned(
  view: KindView,
  project: string,
  { vm }: Pick<PinnedVm, "vm">,
): readonly NetworkService[] {
  return vm?.network?.kind.case === "private" ? selecting(view, project, vm.network.kind.value.network, vm.labels) : [];
}

function selecting(view: KindView, project: string, network: string, labels: Readonly<Record<string, string>>) {
  const networkId = view.object(networkKind, project, network)?.metadata.id;
  return (networkId === undefined ? [] : keysOfLabels(networkId, labels))
    .flatMap((key) => [...view.objectsWithKey(serviceKind, key)])
    .map(serviceOf)
    .filter(({ selector }) => selects(selector, labels))
    .toSorted((left, right) => (left.name < right.name ? -1 : 1));
}
