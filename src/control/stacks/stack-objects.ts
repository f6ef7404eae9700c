/** Reads the objects of every kind, VMs and images in one form, with the stack that has created each. Pure. */
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { allKinds, kindNamed } from "#kinds/all-kinds.ts";
import { servicesOf, servicesOfPinned } from "#kinds/declared/network/vm-services.ts";
import { nameOf, type ObjectName } from "#kinds/kind.ts";
import { labelsOfVms, templateOf, vmOf } from "#kinds/vm-settings.ts";
import type { NetworkService } from "#model/network/network.ts";
import { qualifiedName } from "#model/project.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface StoredObject extends ObjectName {
  /** The ID of its stack, if it has one. */
  readonly appliedFrom: string;
  readonly vm?: Vm;
}

/** A workload runs services: it is a single VM, a group or a job. */
export interface Workload extends StoredObject {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly aliases: readonly string[];
  readonly files: readonly { readonly path: string; readonly readOnly: boolean }[];
  /** The main program comes first, and has no name. */
  readonly programs: readonly { readonly name: string; readonly image: string; readonly volumes: readonly string[] }[];
  /** Returns the objects of the kind `service` that select its VMs. */
  readonly selectors: () => readonly NetworkService[];
}

export function isWorkload({ kind }: Pick<ObjectName, "kind">): boolean {
  return kind === "vm" || kindNamed(kind)?.vm !== undefined;
}

/** Identifies an object within its project. */
export function localPathOf({ kind, name }: Pick<ObjectName, "kind" | "name">): string {
  return `${kind}/${name}`;
}

export function workloadPathOf({ kind, object }: Pick<StackService, "kind" | "object">): string {
  return localPathOf({ kind, name: object });
}

export function programPathOf(service: StackService): string {
  return `${workloadPathOf(service)}/${service.program}`;
}

/** Everything in a project, each before what it uses. The project itself is last. */
export function objectsIn(view: StoreView, project: string): readonly StoredObject[] {
  const vms = view
    .vmsByName(project)
    .map((vm) => ({ kind: "vm", project, name: vm.intent.name, appliedFrom: vm.intent.appliedFrom ?? "", vm }));
  const images = view.images
    .values()
    .filter(({ value }) => value.project === project)
    .map(({ value: { name, guest, appliedFrom = "" } }) => ({
      kind: guest ? "template" : "image",
      project,
      name,
      appliedFrom,
    }));
  const objects = allKinds.toReversed().flatMap((kind) =>
    view
      .objects(kind, { project })
      .map((object) => ({ ...nameOf(kind, object), appliedFrom: object.metadata.appliedFrom }))
      .toArray(),
  );
  return [...vms, ...objects.filter(isWorkload), ...images, ...objects.filter((each) => !isWorkload(each))];
}

/** Returns undefined if the object does not exist, and an empty text if it belongs to no stack. */
export function stackIdOf(view: StoreView, object: ObjectName): string | undefined {
  const { project, name } = object;
  const kind = kindNamed(object.kind);
  if (kind !== undefined) return view.object(kind, project, name)?.metadata.appliedFrom;
  if (!["vm", "image", "template"].includes(object.kind)) return undefined;
  const found =
    object.kind === "vm" ? view.findVm(name, project)?.intent : view.images.get(qualifiedName(object))?.value;
  return found && (found.appliedFrom ?? "");
}

/** A member of a group is no workload, and neither is a VM that is being deleted. */
export function findWorkload(view: StoreView, { kind: kindName, project, name }: ObjectName): Workload | undefined {
  const named = { kind: kindName, project, name };
  if (kindName === "vm") {
    const vm = view.findVm(name, project);
    if (vm === undefined || vm.intent.owner !== undefined || isBeingDeleted(vm.intent)) return undefined;
    const { id, appliedFrom = "", spec } = vm.intent;
    const { labels, aliases, files, image, volumes } = spec;
    const programs = [{ name: "", image, volumes }, ...spec.programs];
    return { ...named, id, appliedFrom, vm, labels, aliases, files, programs, selectors: () => servicesOf(view, vm) };
  }
  const kind = kindNamed(kindName);
  const object = kind?.vm && view.object(kind, project, name);
  if (kind === undefined || object === undefined) return undefined;
  const vm = vmOf(object.spec);
  const { aliases = [], files = [], image = "", volumes = [], programs = [] } = vm ?? {};
  const labels = labelsOfVms(kind, object);
  return {
    ...named,
    id: object.metadata.id,
    appliedFrom: object.metadata.appliedFrom,
    labels,
    aliases,
    files,
    programs: [{ name: "", image: image || templateOf(object.spec), volumes }, ...programs],
    selectors: () => servicesOfPinned(view, project, { vm: vm && { ...vm, labels } }),
  };
}

/** Returns undefined unless the service's workload exists, and has its program. */
export function workloadOf(view: StoreView, project: string, service: StackService): Workload | undefined {
  const workload = findWorkload(view, { kind: service.kind, project, name: service.object });
  return workload?.programs.some(({ name }) => name === service.program) ? workload : undefined;
}
