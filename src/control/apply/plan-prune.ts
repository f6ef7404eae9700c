/** Finds what an earlier apply of the same files has created, and what they no longer declare. Changes nothing. */
import { create } from "@bufbuild/protobuf";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { isDefaultProject, type Kind, type ObjectName, type ObjectOf, pathOf } from "#kinds/kind.ts";
import { describeObject, objectInUse, titleOfObject } from "#kinds/object-errors.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { hasRole } from "#model/access/principal.ts";
import { qualifiedName } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { requireRightToWeaken } from "../objects/object-admission.ts";
import { ownersOfVolume } from "../objects/volume-owners.ts";
import { objectsIn, type StoredObject } from "../stacks/stack-objects.ts";
import { sortUndeclared, titleInFile } from "./sort-undeclared.ts";
import { type Planning, pruneImageStepFor, type Step, type StepCall, stepFor, type Transition } from "./steps.ts";
import { heldByObject, heldByVm } from "./claims.ts";
import { withoutVms } from "./planned-view.ts";
import { growthBetween } from "./pools.ts";
import { ownerOf } from "./plan-owners.ts";
import { claimOfVolume } from "#kinds/declared/vm-links.ts";
import { withVolumes } from "#disks/volumes/volume-changes.ts";
import { noUsage, usageOfImage } from "#model/quota.ts";
import { dataOf, volumeKind } from "#kinds/declared/volume.ts";
import { isBeingDeleted, requireUnprotected } from "#model/vm/vm-intent.ts";
import { imageUsersOf } from "#store/cache/find.ts";
import { listFirst } from "#model/names.ts";
import { consentOf } from "./consent.ts";
import { disksWithData } from "./image-data.ts";

const NAMED_VOLUMES = 10;

interface Search extends Pick<Planning, "view" | "targets" | "principal" | "header" | "stack"> {
  /** See `ApplyInput`. */
  readonly removed?: readonly ObjectName[] | undefined;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function findPruned(search: Search, projects: ReadonlySet<string>) {
  const { view, header, removed, principal } = search;
  const { undeclared, otherProjects } = findUndeclared(search, projects);
  const unpruned = header.pruneAll ? undeclared : undeclared.filter((object) => !isPrunedImage(view, object));
  const { obsolete, prunable } = sortUndeclared(search, unpruned);
  const { mayDelete } = consentOf(header);
  const keptVolumes = prunable.filter((object) => hasData(view, object) && !mayDelete(object));
  const kept = new Set(keptVolumes);
  const found = { obsolete, otherProjects, keptVolumes, undeclared: prunable.filter((object) => !kept.has(object)) };
  if (removed !== undefined) {
    const paths = new Set(removed.map(pathOf));
    const present = [...projects].flatMap((project) => objectsIn(view, project));
    return { ...found, pruned: present.filter((object) => paths.has(pathOf(object))), keptProjects: [] };
  }
  if (!header.pruneAll) return { ...found, pruned: header.prune ? found.undeclared : obsolete, keptProjects: [] };
  const paths = new Set(found.undeclared.map(pathOf));
  function whyProjectStays(object: StoredObject): string | undefined {
    if (object.kind !== projectKind.name) return undefined;
    if (isDefaultProject(object)) return "it always exists";
    if (!hasRole(principal, "admin")) return "only an admin may delete it";
    const isLeaving = ({ vm }: StoredObject): boolean =>
      vm !== undefined && (isBeingDeleted(vm.intent) || !!vm.intent.owner);
    const other = objectsIn(view, object.name).find((each) => !paths.has(pathOf(each)) && !isLeaving(each));
    return (
      other &&
      `it has ${titleOfObject(other)}${search.stack.ids.has(other.appliedFrom) ? "" : ", which this file has not created"}`
    );
  }
  const reasons = found.undeclared.map(whyProjectStays);
  const pruned = found.undeclared.filter((_, index) => reasons[index] === undefined);
  const keptProjects = found.undeclared.flatMap(({ name }, index) =>
    reasons[index] === undefined ? [] : `Project ${name} stays, because ${reasons[index]}.`,
  );
  return { ...found, undeclared: pruned, pruned, keptProjects };
}

function hasData(view: StoreView, { kind, project, name }: ObjectName): boolean {
  const volume = kind === volumeKind.name ? view.object(volumeKind, project, name) : undefined;
  return volume !== undefined && dataOf(volume).hasData;
}

/** As in Docker, a volume outlives the services that have used it. */
export function describeKept(search: Search, volumes: readonly ObjectName[]): readonly string[] {
  const [first, second] = volumes;
  if (first === undefined) return [];
  const names = listFirst(
    volumes.map((volume) => titleInFile(search, volume)),
    NAMED_VOLUMES,
  );
  const fate =
    second === undefined
      ? `is no longer declared, but stays with its data. --prune --delete-data ${first.name} deletes it`
      : "are no longer declared, but stay with their data. --prune --delete-data NAME deletes one";
  return [`${names} ${fate}.`];
}

/** An image that was pruned stays until no undo needs it. */
function isPrunedImage({ images }: StoreView, object: StoredObject): boolean {
  const isImage = object.kind === "image" || object.kind === "template";
  return isImage && images.get(qualifiedName(object))?.value.isUnclaimed === true;
}

/**
 * Searches only the projects that the declarations name. The same file, or a copy with the same set, may create a
 * project for tests and one for production. So another project of the stack is only found once the stack has nothing in it.
 */
function findUndeclared(
  { view, targets, principal, stack: { ids } }: Search,
  projects: ReadonlySet<string>,
): { readonly undeclared: readonly StoredObject[]; readonly otherProjects: readonly string[] } {
  // A restore has given these volumes another name, and needs them if it fails.
  const replaced = [...view.backups.activeJobs.values()].flatMap(({ project, restore }) =>
    (restore?.replaced ?? []).map(({ newName }) => pathOf({ kind: volumeKind.name, project, name: newName })),
  );
  const search = (project: string) =>
    objectsIn(view, project).filter(
      (object) => ids.has(object.appliedFrom) && !targets.has(pathOf(object)) && !replaced.includes(pathOf(object)),
    );
  const created = [...view.objects(projectKind)]
    .filter(
      ({ metadata: { name, appliedFrom } }) =>
        ids.has(appliedFrom) && !projects.has(name) && hasRole(principal, "operator", name),
    )
    .map(({ metadata }) => metadata.name);
  const { empty = [], used = [] } = Object.groupBy(created, (project) =>
    search(project).every(({ kind, vm }) => kind === projectKind.name || (vm && isBeingDeleted(vm.intent)))
      ? "empty"
      : "used",
  );
  return { undeclared: [...projects, ...empty].flatMap(search), otherProjects: used };
}

/** @param step it is undefined if the deletion has begun, or has a problem */
export function transitionOfDeletion(
  { view, pools, targets }: Planning,
  object: StoredObject,
  step: Step | undefined,
): Transition {
  const { vm, project, name } = object;
  const deleted = { ...object, step, isDeleted: true, wanted: [] };
  if (vm !== undefined) {
    const giveWay = () => ({ step, wait: `the deletion of VM ${name}` });
    // A member gives way by the deletion of its group.
    const owner = isBeingDeleted(vm.intent) ? undefined : ownerOf(view, vm);
    return {
      ...deleted,
      displaced: owner ? [owner] : [],
      held: heldByVm(vm),
      growth: growthBetween(pools.ofStoredVm(vm.intent), []),
      giveWay,
    };
  }
  const kind = kindNamed(object.kind);
  const found = kind && view.object(kind, project, name);
  const image = view.images.get(qualifiedName(object))?.value;
  const amounts = kind ? pools.ofObject(kind, found) : pools.ofRecord(project, image ? usageOfImage(image) : noUsage);
  const isVolume = object.kind === volumeKind.name;
  const displaced = isVolume ? [] : usersOf(view, object);
  const isNeeded = displaced.some((user) => targets.has(pathOf(user)));
  const release = kind && found && releaseOf(object, kind, found);
  return {
    ...deleted,
    held: kind ? heldByObject(kind, found) : [],
    borrowed: isVolume ? [claimOfVolume(project, name)] : [],
    growth: growthBetween(amounts, []),
    displaced,
    // A user that stays needs the object until it has the successor.
    giveWay: (need) => (isNeeded ? (release && "scope" in need ? { step: release } : undefined) : { step }),
  };
}

/** A renamed service hands its ports to its successor while a route still names it. */
function releaseOf(object: StoredObject, kind: Kind, { metadata, spec }: ObjectOf): Step | undefined {
  if (kind.withoutClaims === undefined) return undefined;
  const { name, labels, generation } = metadata;
  const input = { name, labels, generation, spec: kind.withoutClaims(spec), replace: true };
  return stepFor("release", object, { verb: "update", kind, input });
}

/** @throws BlixardError DELETION_PROTECTED, DISK_WOULD_BE_LOST, OBJECT_IN_USE, PERMISSION_DENIED */
export function planDeletion(planning: Planning, object: StoredObject): readonly Step[] {
  if (object.vm !== undefined) return planVmDeletion(planning, object, object.vm);
  const { view } = planning;
  // Declared users are about to use something else, or the plan would have a problem already.
  const staying = usersOf(view, object).filter((user) => !followsApply(planning, user));
  if (staying.length > 0) {
    const { code, message } = objectInUse(object, staying);
    throw new BlixardError(code, `--prune cannot delete it: ${message}`, {
      hint: "Declare it again, or delete what uses it.",
    });
  }
  const kind = kindNamed(object.kind);
  if (kind === undefined) return [planImageDeletion(planning, object)];
  planning.authorize(kind, "delete", object.project);
  const found = view.object(kind, object.project, object.name);
  // Refuses what is protected. A VM that has the volume now gives it up first.
  if (found !== undefined) kind.remains?.(found, create(ChangeSchema), withoutVms(view));
  if (found !== undefined) requireRightToWeaken(kind, planning.principal, found, undefined);
  // `findPruned` has left it out unless the user has agreed.
  const lostDisks = hasData(view, object) ? [object.name] : [];
  const input = { name: object.name, generation: found?.metadata.generation };
  return [stepFor("delete", object, { verb: "delete", kind, input }, { lostDisks })];
}

/** The image stays for an undo, unless the user deletes the whole stack. */
function planImageDeletion({ header }: Planning, image: StoredObject): Step {
  if (!header.pruneAll) return pruneImageStepFor(image);
  return stepFor("delete", image, (writers, _request, signal) => writers.deleteImage(image, signal));
}

function followsApply({ view, isInApply }: Planning, user: ObjectName): boolean {
  const vm = user.kind === "vm" ? view.findVm(user.name, user.project) : undefined;
  const owner = vm && ownerOf(view, vm);
  return isInApply(user) || (owner !== undefined && isInApply(owner));
}

function planVmDeletion({ view, header }: Planning, object: ObjectName, { intent }: Vm): readonly Step[] {
  const { id } = intent;
  if (isBeingDeleted(intent) || intent.owner !== undefined) return [];
  requireUnprotected(intent);
  // Refuses a VM that has the last data of a volume.
  withVolumes(view, intent, { ...intent, desiredState: "deleted", force: false });
  const lostDisks = disksWithData(view, intent);
  if (lostDisks.length > 0 && !consentOf(header).mayDelete(object)) {
    const message = `--prune would delete ${describeObject(object)} with its persistent disks: ${lostDisks.join(", ")}`;
    throw new BlixardError("DISK_WOULD_BE_LOST", message, {
      hint: `Declare it again. To accept the loss, add --delete-data ${object.name}, or --delete-disks for all such VMs and volumes.`,
    });
  }
  const write: StepCall = ({ vms }, request, signal) => vms.changeVm("delete", { ...request, vm: id }, signal);
  return [stepFor("delete", object, write, { lostDisks })];
}

function usersOf(view: StoreView, object: ObjectName): readonly ObjectName[] {
  const { kind, project } = object;
  if (kind === projectKind.name) return objectsIn(view, project).filter((each) => each.kind !== kind);
  if (kindNamed(kind) !== undefined) return [...view.usersOf(object).values(), ...ownersOfVolume(view, object)];
  return [...imageUsersOf(view, qualifiedName(object))];
}
