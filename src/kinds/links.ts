/** Finds the links of an object or a VM: the objects that it uses, and the unique values that it holds. Pure. */
import { type Claim, type Kind, type ObjectName, type ObjectOf, TRASH } from "./kind.ts";
import { projectKind } from "./project.ts";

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
  return { kind: projectKind.name, project, name: project, field: "project" };
}

export function usesOf(kind: Kind, project: string, spec: ObjectOf["spec"]): readonly UsedObject[] {
  const named = (kind.uses?.(spec) ?? []).map((use) => ({ ...use, project }));
  return kind.isProject ? named : [useOfProject(project), ...named];
}

export function linksOf(kind: Kind, object: ObjectOf | undefined): Links {
  if (object === undefined || object.metadata.project === TRASH) return noLinks;
  return { uses: usesOf(kind, object.metadata.project, object.spec), claims: kind.claims?.(object) ?? [] };
}
