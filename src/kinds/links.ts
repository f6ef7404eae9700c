/** Finds the links of an object or a VM: the objects that it uses, and the unique values that it holds. Pure. */
import { type Claim, isProjectKind, type Kind, type ObjectName, type ObjectOf, PROJECT_KIND, TRASH } from "./kind.ts";
import { usesOfReferences } from "./secret-references.ts";
import { allImagesOfPinned, usesOfVm, vmOf } from "./vm-settings.ts";

export interface UsedObject extends ObjectName {
  /** The field of the request that names it. */
  readonly field: string;
}

export interface Links {
  readonly uses: readonly UsedObject[];
  readonly claims: readonly Claim[];
}

export const noLinks: Links = { uses: [], claims: [] };

/** Everything in a project uses it. */
export function useOfProject(project: string): UsedObject {
  return { kind: PROJECT_KIND, project, name: project, field: "project" };
}

export function usesOf(
  kind: Kind,
  project: string,
  spec: ObjectOf["spec"],
  assigned?: ObjectOf["assigned"],
): readonly UsedObject[] {
  const named = [...(kind.uses?.(spec, assigned) ?? []), ...usesOfVm(vmOf(spec))].map((use) => ({ ...use, project }));
  return isProjectKind(kind) ? named : [useOfProject(project), ...named];
}

export function linksOf(kind: Kind, object: ObjectOf | undefined): Links {
  if (object === undefined || object.metadata.project === TRASH) return noLinks;
  const { project, secretReferences } = object.metadata;
  const pinned = kind.vm?.pinned(object).flatMap(({ vm }) => usesOfVm(vm)) ?? [];
  const kept = [...pinned, ...usesOfReferences(secretReferences)].map((use) => ({ ...use, project }));
  return {
    uses: [...usesOf(kind, project, object.spec, object.assigned), ...kept],
    claims: kind.claims?.(object) ?? [],
  };
}

/** Returns the qualified names of the images and templates from which the object creates VMs. */
export function imagesOfObject(kind: Kind, object: ObjectOf | undefined): ReadonlySet<string> {
  return new Set(
    object &&
      kind.vm
        ?.pinned(object)
        .flatMap((pinned) => allImagesOfPinned(object.metadata.project, pinned))
        .map(({ name }) => name),
  );
}
