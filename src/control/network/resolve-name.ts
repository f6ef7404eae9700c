/** Resolves a name or an address as the name server of a network does: see `planNames`. Pure. */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import type { Network } from "#gen/api/blixard/v1/network_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { serviceOfGroup } from "#kinds/declared/group/group-address.ts";
import { addressScope, vmsIn } from "#kinds/declared/network/network.ts";
import { aliasesOfVm } from "#kinds/declared/network/network-members.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { domainOf } from "#model/network/network.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export type Named = { readonly service: ObjectOf<Service> } | { readonly group: ObjectOf<Group> } | { readonly vm: Vm };

/** Of several with one further name, it returns the first. */
export function resolveName(
  view: KindView & Pick<StoreView, "findVm">,
  network: ObjectOf<Network>,
  host: string,
): Named | undefined {
  const { id, name, project } = network.metadata;
  const holder = view.claims(addressScope(id)).get(host);
  const suffix = `.${domainOf(name)}`;
  const plain = host.toLowerCase().replace(/\.$/, "");
  const short = holder?.name ?? (plain.endsWith(suffix) ? plain.slice(0, -suffix.length) : plain);
  const mayBe = (kind: string): boolean => (holder?.kind ?? kind) === kind;
  const service = view.object(serviceKind, project, short);
  if (mayBe(serviceKind.name) && service?.assigned?.networkId === id) return { service };
  const vm = view.findVm(short, project);
  if (mayBe("vm") && vm?.intent.name === short && vm.intent.networkAddress?.networkId === id) return { vm };
  const isAmong = (aliases: readonly string[] = []): boolean => aliases.some((alias) => alias.toLowerCase() === short);
  const group =
    findGroup(view, network, short) ??
    view
      .objects(groupKind, { project })
      .find((each) => each.assigned?.networkId === id && isAmong(serviceOfGroup(each).aliases));
  if (group !== undefined) return { group };
  const aliased = vmsIn(view, network).find(({ intent }) => isAmong(aliasesOfVm(intent)));
  return aliased && { vm: aliased };
}

export function findGroup(view: KindView, { metadata }: ObjectOf<Network>, name: string): ObjectOf<Group> | undefined {
  const group = view.object(groupKind, metadata.project, name);
  return group?.assigned?.networkId === metadata.id ? group : undefined;
}
