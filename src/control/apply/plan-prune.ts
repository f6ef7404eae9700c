/** Finds what an earlier apply of the same files has created, and what they no longer declare. Changes nothing. */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { create } from "@bufbuild/protobuf";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { allKinds, kindNamed } from "#kinds/all-kinds.ts";
import { nameOf, type ObjectName, pathOf } from "#kinds/kind.ts";
import { describeObject, objectInUse } from "#kinds/object-errors.ts";
import { projectKind } from "#kinds/project.ts";
import { hasRole } from "#model/access/principal.ts";
import { parseOrigin } from "#model/applied.ts";
import { invalid } from "#model/names.ts";
import { type ProjectObject, qualifiedName } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { requireRightToWeaken } from "../objects/object-admission.ts";
import { type Planning, type Step, stepFor, type Target } from "./steps.ts";
import { dataOf, volumeKind } from "#kinds/volume.ts";
import { isBeingDeleted, requireUnprotected } from "#model/vm/vm-intent.ts";

/** Values of `appliedFrom`: `set shop`, or a name and a location such as `shop.toml#0123456789ab`. */
export interface ApplySet {
  /** New objects get this value. If it is empty, they belong to no set. */
  readonly own: string;
  readonly all: ReadonlySet<string>;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function checkHeader({ name, set, location }: ApplyHeader): void {
  parseOrigin(name, "header.name", 256);
  parseOrigin(set, "header.set", 63);
  if (!/^[0-9a-f]{0,16}$/.test(location))
    throw invalid("header.location", "it is not a hash", "Use up to 16 hexadecimal digits.");
}

/**
 * The name alone does not do: two services may each have a `vms.toml`, and must not prune each other. The location alone
 * does not do either, because another checkout has another one.
 */
export function recogniseSet(
  view: StoreView,
  { name, set, location }: ApplyHeader,
  targets: readonly Target[],
): ApplySet {
  const here = `${name}#${location}`;
  const places = location === "" ? [] : [...findOtherCheckouts(view, name, here, targets), here];
  const all = [...(set === "" ? [] : [`set ${set}`]), ...places];
  return { own: all[0] ?? "", all: new Set(all) };
}

/**
 * They have the same name, and have created mostly the VMs that are declared now. One common VM is no proof: it may have
 * been moved from another service's file. A place that has created VMs itself is such another service.
 */
function findOtherCheckouts(
  view: StoreView,
  name: string,
  here: string,
  targets: readonly Target[],
): readonly string[] {
  // VMs with a count are one declaration, whatever their number.
  const seriesOf = (vm: ProjectObject): string => qualifiedName(vm).replace(/-\d+$/, "");
  const declared = new Set(targets.filter(({ kind }) => kind === "vm").map(seriesOf));
  const created = new Map<string, Set<string>>();
  for (const project of new Set(targets.map((target) => target.project))) {
    for (const { intent } of view.vmsByName(project)) {
      const { appliedFrom = "" } = intent;
      if (appliedFrom === here) return [];
      if (appliedFrom.startsWith(`${name}#`) && !isBeingDeleted(intent))
        created.getOrInsertComputed(appliedFrom, () => new Set()).add(seriesOf(intent));
    }
  }
  const declaresOneOf = (from: string): boolean =>
    targets.some((vm) => vm.kind === "vm" && view.findVm(vm.name, vm.project)?.intent.appliedFrom === from);
  return [...created]
    .filter(([from, series]) => 2 * series.intersection(declared).size >= series.size && declaresOneOf(from))
    .map(([from]) => from);
}

export interface StoredObject extends ObjectName {
  readonly appliedFrom: string;
  readonly vm?: Vm;
}

/** Everything in a project, each before what it uses. The project itself is last. */
function objectsIn(view: StoreView, project: string): readonly StoredObject[] {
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
  return [...vms, ...images, ...objects];
}

/**
 * Searches only the projects of the declarations, and those that the set has created. The same file may be applied to a
 * project for tests and to one for production.
 * @throws BlixardError INVALID_ARGUMENT
 */
export function findPruned({ view, targets, principal }: Planning, set: ApplySet): readonly StoredObject[] {
  if (targets.size === 0) {
    const message = "nothing is declared, so --prune would delete everything that was applied";
    const hint = "If you want that, delete the objects with their own commands.";
    throw new BlixardError("INVALID_ARGUMENT", message, { hint });
  }
  const created = view.objects(projectKind).filter(({ metadata }) => set.all.has(metadata.appliedFrom));
  const declared = [...targets.values()];
  const projects = new Set([
    ...declared.map((target) => target.project),
    ...created.map(({ metadata }) => metadata.name),
  ]);
  return [...projects]
    .filter((each) => hasRole(principal, "operator", each))
    .flatMap((each) => objectsIn(view, each))
    .filter((object) => set.all.has(object.appliedFrom) && !targets.has(pathOf(object)));
}

/** @throws BlixardError DELETION_PROTECTED, DISK_WOULD_BE_LOST, OBJECT_IN_USE, PERMISSION_DENIED */
export function planDeletion(
  planning: Planning,
  object: StoredObject,
  pruned: ReadonlySet<string>,
  deleteDisks: boolean,
): readonly Step[] {
  if (object.vm !== undefined) return planVmDeletion(object, object.vm, deleteDisks);
  const { view, targets } = planning;
  // Declared users are about to use something else, or the plan would have a problem already.
  const staying = usersOf(view, object).filter((user) => !pruned.has(pathOf(user)) && !targets.has(pathOf(user)));
  if (staying.length > 0) {
    const { code, message } = objectInUse(object, staying);
    throw new BlixardError(code, `--prune cannot delete it: ${message}`, {
      hint: "Declare it again, or delete what uses it.",
    });
  }
  const kind = kindNamed(object.kind);
  if (kind === undefined)
    return [stepFor("delete", object, (writers, _request, signal) => writers.deleteImage(object, signal))];
  planning.authorize(kind, "delete", object.project);
  const found = view.object(kind, object.project, object.name);
  // Refuses what is protected.
  if (found !== undefined) kind.remains?.(found, create(ChangeSchema), view);
  if (found !== undefined) requireRightToWeaken(kind, planning.principal, found, undefined);
  const volume = kind.name === volumeKind.name ? view.object(volumeKind, object.project, object.name) : undefined;
  const lostDisks = volume === undefined || !dataOf(volume).hasData ? [] : [object.name];
  if (lostDisks.length > 0 && !deleteDisks) throw wouldLoseData(`${describeObject(object)} with its data`);
  const named = { name: object.name, generation: found?.metadata.generation };
  const write: Step["write"] = ({ objects }, request, signal) => objects.delete(kind, { ...request, ...named }, signal);
  return [stepFor("delete", object, write, { lostDisks })];
}

function planVmDeletion(object: ObjectName, { intent }: Vm, deleteDisks: boolean): readonly Step[] {
  const { id, spec, imageDiskBytes } = intent;
  if (isBeingDeleted(intent)) return [];
  requireUnprotected(intent);
  const lostDisks = [
    ...(imageDiskBytes > 0 && spec.rootDisk === "persistent" ? ["root"] : []),
    ...spec.disks.filter(({ kind }) => kind === "persistent").map(({ name }) => name),
  ];
  if (lostDisks.length > 0 && !deleteDisks) {
    throw wouldLoseData(`${describeObject(object)} with its persistent disks: ${lostDisks.join(", ")}`);
  }
  const write: Step["write"] = ({ vms }, request, signal) => vms.changeVm("delete", { ...request, vm: id }, signal);
  return [stepFor("delete", object, write, { lostDisks })];
}

function wouldLoseData(what: string): BlixardError {
  return new BlixardError("DISK_WOULD_BE_LOST", `--prune would delete ${what}`, {
    hint: "Declare it again. To accept the loss, add --delete-disks.",
  });
}

/** VMs that are being deleted do not count. */
function usersOf(view: StoreView, object: ObjectName): readonly ObjectName[] {
  const { kind, project } = object;
  const isLeaving = (vm: Vm | undefined): boolean => vm !== undefined && isBeingDeleted(vm.intent);
  if (kind === projectKind.name)
    return objectsIn(view, project).filter((each) => each.kind !== kind && !isLeaving(each.vm));
  if (kindNamed(kind) !== undefined)
    return [...view.usersOf(object).values()].filter(({ id }) => !isLeaving(view.vm(id)));
  const vms = [...view.imageUsers(qualifiedName(object))].flatMap((id) => view.vm(id) ?? []);
  return vms.filter((vm) => !isLeaving(vm)).map(({ intent }) => ({ kind: "vm", project, name: intent.name }));
}
