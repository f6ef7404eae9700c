/**
 * Decides which objects an earlier apply of the same file has created. Changes nothing.
 *
 * A file is recognized by its place, or as another checkout. By name alone, two services with a `vms.toml` each would
 * delete each other. In doubt, an object is kept.
 */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { parseOrigin } from "#model/applied.ts";
import { invalid } from "#model/names.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { ownsVms } from "./plan-owners.ts";
import { objectsIn, type StoredObject } from "./plan-prune.ts";
import type { Planning, DeclaredObject } from "./steps.ts";

/**
 * Values of `appliedFrom`: `set shop`, or a name and a location such as `shop.toml#0123456789ab`. In a Git repository,
 * the hash of the file's path in it follows: `shop.toml#0123456789ab@ba9876543210`.
 */
export interface ApplySet {
  /** New objects get this value. If it is empty, they belong to no set. */
  readonly own: string;
  readonly all: ReadonlySet<string>;
  /** The file does not declare these objects of a file that looks like another checkout, but may not be one. */
  readonly doubtful: readonly StoredObject[];
}

const REPOSITORY = /@([0-9a-f]+)$/;

/** @throws BlixardError INVALID_ARGUMENT */
export function checkHeader({ name, set, location, folderLocation, repositoryLocation }: ApplyHeader): void {
  parseOrigin(name, "header.name", 256);
  parseOrigin(set, "header.set", 63);
  if (![location, folderLocation, repositoryLocation].every((hash) => /^[0-9a-f]{0,16}$/.test(hash)))
    throw invalid("header.location", "it is not a hash", "Use up to 16 hexadecimal digits.");
}

/**
 * Another checkout has the same path in the same repository, and has created mostly the VMs, groups and jobs that are
 * declared now. Neither is proof by itself: two services may be clones of one repository, and a VM may have moved from
 * one service's `vms.toml` to another's.
 */
export function recogniseSet(
  view: StoreView,
  { name, set, location, repositoryLocation }: ApplyHeader,
  targets: readonly ObjectName[],
): ApplySet {
  const named = set === "" ? [] : [`set ${set}`];
  if (location === "") return { own: named[0] ?? "", all: new Set(named), doubtful: [] };
  const here = `${name}#${location}`;
  const fresh = repositoryLocation === "" ? here : `${here}@${repositoryLocation}`;
  const all = new Set([...named, fresh, here]);
  const checkouts: string[] = [];
  const doubtful: StoredObject[] = [];
  const declared = new Set(targets.map(pathOf));
  for (const [from, created] of findNamesakes(view, name, targets)) {
    const staying = created.filter(({ vm }) => vm === undefined || !isBeingDeleted(vm.intent));
    const vms = staying.filter((each) => each.vm !== undefined || ownsVms(each));
    const isSimilar = vms.length > 0 && 2 * vms.filter((each) => declared.has(pathOf(each))).length >= vms.length;
    const repository = REPOSITORY.exec(from)?.[1];
    if (placeOf(from) === here) all.add(from);
    else if (isSimilar && repository === repositoryLocation) checkouts.push(from);
    else if (isSimilar) doubtful.push(...staying.filter((each) => !declared.has(pathOf(each))));
  }
  // All checkouts add to the objects of the first one, so that each of them finds all.
  return { own: named[0] ?? checkouts[0] ?? fresh, all: all.union(new Set(checkouts)), doubtful };
}

/** Returns the objects of all files with this name, by their `appliedFrom`. */
function findNamesakes(view: StoreView, name: string, targets: readonly ObjectName[]): Map<string, StoredObject[]> {
  const found = [...new Set(targets.map(({ project }) => project))]
    .flatMap((project) => objectsIn(view, project))
    .filter(({ appliedFrom }) => appliedFrom.startsWith(`${name}#`));
  return Map.groupBy(found, ({ appliedFrom }) => appliedFrom);
}

function placeOf(appliedFrom: string): string {
  return appliedFrom.replace(REPOSITORY, "");
}

/**
 * A file must not prune what another one declares by now, so such an object leaves its set. Two kinds of files only
 * repeat what others declare, and do not count: one file of an applied folder, and one with no object of its own, such
 * as an export.
 */
export function recogniseOtherSets(
  view: StoreView,
  header: ApplyHeader,
  set: ApplySet,
  targets: readonly DeclaredObject[],
): Planning["isOfOtherSet"] {
  const isOwn = ({ kind: kindName, project, name }: DeclaredObject): boolean => {
    const kind = kindNamed(kindName);
    if (kind === undefined && kindName !== "vm") return false;
    const found = kind ? view.object(kind, project, name)?.metadata : view.findVm(name, project)?.intent;
    return found === undefined || set.all.has(found.appliedFrom ?? "");
  };
  const counts = set.own !== "" && (header.set !== "" || targets.some(isOwn));
  return (from = "") =>
    counts && from !== "" && !set.all.has(from) && !placeOf(from).endsWith(`/#${header.folderLocation}`);
}
