/**
 * The names and the IDs of stacks. Pure.
 *
 * Objects have the ID of their stack in `appliedFrom`, in the forms of release 0.2.0, so no object had to change:
 *
 *   set shop                               a Compose project, or TOML files with `set`
 *   set shop@0123456789ab                  the same, applied to another project than the one that the file names
 *   shop.toml#0123456789ab                 a file without `set`, and the hash of the place where it was first applied
 *   shop.toml#0123456789ab@ba9876543210    the same, with the hash of its path in a Git repository
 */

export const MAXIMUM_SERVICES = 500;

const NAMED = "set ";
const UNNAMED = /^(.*)#([0-9a-f]+)(?:@([0-9a-f]+))?$/s;

export interface FilePlace {
  readonly location: string;
  readonly repositoryLocation: string;
}

export function idOfNamedStack(set: string): string {
  return `${NAMED}${set}`;
}

export function idOfUnnamedStack(file: string, { location, repositoryLocation }: FilePlace): string {
  return `${file}#${location}${repositoryLocation === "" ? "" : `@${repositoryLocation}`}`;
}

export function isNamedStack(id: string): boolean {
  return id.startsWith(NAMED);
}

/** Returns undefined for a stack with a name. */
export function placeInStackId(id: string): FilePlace | undefined {
  const [, , location, repositoryLocation = ""] = (!isNamedStack(id) && UNNAMED.exec(id)) || [];
  return location === undefined ? undefined : { location, repositoryLocation };
}

/** Returns the name of the set, or else that of the file. */
export function nameInStackId(id: string): string {
  return isNamedStack(id) ? id.slice(NAMED.length).replace(/@[0-9a-f]{12}$/, "") : (UNNAMED.exec(id)?.[1] ?? id);
}

/** The names of objects have `my-app` for a project or a service `My_App`. */
export function comparableName(name: string): string {
  return name.toLowerCase().replaceAll(/[^a-z0-9]+/g, "-");
}

/** Advises a user whose Compose file has another name than its stack. */
export function renamingHint(earlier: string, now: string): string {
  return `To go on with that stack and its data, begin the file with \`name: ${earlier}\`. To start a second stack, apply the file once with \`-p ${now}\`.`;
}

/** Returns the items with this name, or else those whose name differs only as `my-app` from `My_App`. All, if it is empty. */
export function namedLike<T>(items: readonly T[], name: string, namesOf: (item: T) => readonly string[]): readonly T[] {
  const exact = items.filter((item) => name === "" || namesOf(item).includes(name));
  if (exact.length > 0) return exact;
  return items.filter((item) => namesOf(item).some((each) => comparableName(each) === comparableName(name)));
}
