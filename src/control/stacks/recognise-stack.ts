/**
 * Decides which stack a request means. Pure.
 *
 * A name that the user has given is the stack. Without one, a file is known by its place, or as another checkout of the
 * same application. In doubt, nothing is taken over: a Compose project is refused, and a TOML file gets a stack of its own.
 */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import { type Stack, StackNameSource, type StackOrigin, type StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { listFirst } from "#model/names.ts";
import { comparableName, idOfNamedStack, idOfUnnamedStack, placeInStackId, renamingHint } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { describeStack, type FoundStack, idsOf } from "./read-stacks.ts";
import { isWorkload, type StoredObject } from "./stack-objects.ts";

export interface StackRequest {
  readonly header: ApplyHeader;
  /** Only a Compose project has them. */
  readonly services: readonly StackService[];
  readonly declared: readonly ObjectName[];
}

export interface Recognition {
  /** New objects get this ID. If it is empty, they belong to no stack. */
  readonly id: string;
  /** The objects with these IDs are the stack's own. */
  readonly ids: ReadonlySet<string>;
  /** The file does not declare these objects of a file that looks like another checkout, but may not be one. */
  readonly doubtful: readonly StoredObject[];
}

const NAMED_SERVICES = 5;

/** @param stacks those of the projects that the request declares */
export function recogniseStack(stacks: readonly FoundStack[], { header, declared }: StackRequest): Recognition {
  const { name, set, location, repositoryLocation, stackId } = header;
  const named = stackId || (set === "" ? "" : idOfNamedStack(set));
  const paths = new Set(declared.map(pathOf));
  const isTomlFile = location !== "" && stackId === "" && header.compose === undefined;
  const namesakes = stacks.filter(
    (each) => isTomlFile && idsOf(each.record).some((id) => placeInStackId(id) && id.startsWith(`${name}#`)),
  );
  // A file with another `set` than before is another stack, so only a stack without a name can join one.
  const candidates = namesakes.filter(({ record }) => named === "" || placeInStackId(record.stack.id) !== undefined);
  const {
    here = [],
    checkout = [],
    doubtful = [],
  } = Object.groupBy(candidates, ({ record: { stack }, objects }) => {
    if (stack.origins.some((origin) => origin.location === location)) return "here";
    const workloads = objects.filter(isWorkload);
    // Two services may be clones of one repository, and a VM may have moved from one `vms.toml` to another.
    if (
      !isHalf(
        workloads.filter((each) => paths.has(pathOf(each))),
        workloads,
      )
    )
      return "other";
    return isInRepository(stack, repositoryLocation) ? "checkout" : "doubtful";
  });
  const fresh = location === "" ? "" : idOfUnnamedStack(name, header);
  const id = named || ([...checkout, ...here][0]?.record.stack.id ?? fresh);
  const own = [...stacks.filter(({ record }) => idsOf(record).includes(id)), ...checkout, ...here];
  return {
    id,
    ids: new Set([id, ...own.flatMap(({ record }) => idsOf(record))].filter(Boolean)),
    doubtful: doubtful.flatMap(({ objects }) => objects.filter((each) => !paths.has(pathOf(each)))),
  };
}

function isHalf(some: readonly unknown[], all: readonly unknown[]): boolean {
  return all.length > 0 && 2 * some.length >= all.length;
}

function isInRepository({ origins }: Stack, repositoryLocation: string): boolean {
  return repositoryLocation !== "" && origins.some((origin) => origin.repositoryLocation === repositoryLocation);
}

function isSameFolder({ compose }: ApplyHeader, { folderId }: StackOrigin): boolean {
  return folderId !== "" && folderId === compose?.folderId;
}

/** Says how a Compose project relates to a stack, whatever their names are. */
export type Kinship =
  /** The stack was applied from this very folder, which may have had another name then. */
  | "same folder"
  /** It has the same path on this machine, or in the same repository, and at least half of the stack's services. */
  | "same place"
  /**
   * No repository says otherwise, and it has the stack's services, with their images and fingerprints. It may be a copy,
   * or another application from the same template. So it does not get the stack's data.
   */
  | "same services"
  | "none";

export function kinshipOf(stack: Stack, { header, services }: Omit<StackRequest, "declared">): Kinship {
  const { location, folderLocation, repositoryLocation } = header;
  const { origins } = stack;
  if (origins.some((origin) => isSameFolder(header, origin))) return "same folder";
  const declared = new Map(services.map((service) => [comparableName(service.name), service]));
  const present = stack.services.filter(({ hasLeft }) => !hasLeft);
  const pairs = present.flatMap((known) => {
    const given = declared.get(comparableName(known.name));
    return given === undefined ? [] : { known, given };
  });
  const isShared = isInRepository(stack, repositoryLocation);
  if (!isShared && repositoryLocation !== "" && origins.some((origin) => origin.repositoryLocation !== ""))
    return "none";
  const here = origins.find((origin) => location !== "" && origin.location === location);
  // Release 0.2.0 has not recorded the folder, and some file systems cannot identify one.
  if (here?.folderId === "") return "same place";
  // The file may have got another name, or it has replaced the TOML that was converted from it.
  const isBeside = origins.some((origin) => folderLocation !== "" && origin.folderLocation === folderLocation);
  if ((isShared || isBeside || here !== undefined) && isHalf(pairs, present)) return "same place";
  const agree = (left: string, right: string): boolean => left === right || left === "" || right === "";
  const isAlike = pairs.every(
    ({ known, given }) => agree(known.image, given.image) && agree(known.fingerprint, given.fingerprint),
  );
  return isAlike && pairs.length === present.length && 2 * pairs.length > services.length ? "same services" : "none";
}

/** Returns the Compose stacks that have something to lose. */
export function livingStacks(view: StoreView, stacks: readonly FoundStack[]): readonly Stack[] {
  return stacks
    .filter(({ objects }) => objects.some((each) => isWorkload(each) || each.kind === volumeKind.name))
    .map((each) => describeStack(view, each));
}

/** Returns the stack of a folder that was renamed since. It keeps its name, and so do its objects and its volumes. */
export function findRenamed(stacks: readonly Stack[], request: Omit<StackRequest, "declared">): Stack | undefined {
  const { compose, set } = request.header;
  if (compose?.nameSource !== StackNameSource.GUESSED) return undefined;
  const guessed = stacks.filter(({ isCompose, nameSource }) => isCompose && nameSource === StackNameSource.GUESSED);
  const inFolder = guessed.filter((stack) => kinshipOf(stack, request) === "same folder");
  if (inFolder.length > 0) return inFolder.find(({ id }) => id === idOfNamedStack(set)) ?? inFolder[0];
  if (stacks.some(({ id }) => id === idOfNamedStack(set))) return undefined;
  // A colleague has renamed the folder first.
  return guessed.find((stack) => hadFolderName(stack, request.header) && kinshipOf(stack, request) === "same place");
}

function hadFolderName({ origins }: Stack, { compose }: ApplyHeader): boolean {
  return origins.some(({ guessedName }) => guessedName !== "" && guessedName === compose?.guessedName);
}

/**
 * Refuses a Compose project that would take the stack of another application, or that would start on empty volumes beside
 * its own.
 * @param stacks see `livingStacks`
 * @throws BlixardError STACK_CONFLICT
 */
export function requireOwnName(stacks: readonly Stack[], id: string, request: Omit<StackRequest, "declared">): void {
  const { compose, stackId } = request.header;
  if (compose === undefined || stackId !== "" || compose.nameSource === StackNameSource.CHOSEN) return;
  const isGuessed = compose.nameSource === StackNameSource.GUESSED;
  const own = stacks.find((stack) => stack.id === id);
  if (own !== undefined) {
    if (isGuessed && !isProvenOwn(own, request)) throw nameTaken(own);
    return;
  }
  const earlier = stacks.find((stack) => stack.isCompose && wasAppliedAs(stack, request));
  if (earlier === undefined) return;
  throw new BlixardError(
    "STACK_CONFLICT",
    `this file runs as stack ${earlier.name}${originText(earlier)}. As ${compose.name}, it would start a second time, with empty volumes`,
    { hint: renamingHint(earlier.name, compose.name) },
  );
}

/** The cluster may have forgotten from where release 0.2.0 has applied a stack. Its services are then all that it knows. */
function isProvenOwn(stack: Stack, request: Omit<StackRequest, "declared">): boolean {
  const kinship = kinshipOf(stack, request);
  if (stack.origins.length === 0) return stack.services.length === 0 || kinship === "same services";
  return kinship === "same folder" || kinship === "same place";
}

/** One folder may have the files of several projects, and one path may be used for one project after the other. */
function wasAppliedAs(stack: Stack, request: Omit<StackRequest, "declared">): boolean {
  const { header, services } = request;
  if (stack.nameSource === StackNameSource.CHOSEN) return false;
  if (hadFolderName(stack, header) && kinshipOf(stack, request) !== "none") return true;
  const names = new Set(services.map(({ name }) => comparableName(name)));
  const isSameFile = stack.origins.some(
    (origin) =>
      (header.location !== "" && origin.location === header.location) ||
      (isSameFolder(header, origin) && origin.path.endsWith(header.name)),
  );
  const kept = stack.services.filter(({ name }) => names.has(comparableName(name)));
  return (isSameFile || isInRepository(stack, header.repositoryLocation)) && isHalf(kept, stack.services);
}

export function nameTaken(stack: Stack): BlixardError {
  const services = stack.services.map(({ name }) => name);
  const content = services.length === 0 ? "" : `, with ${listFirst(services, NAMED_SERVICES)}`;
  return new BlixardError(
    "STACK_CONFLICT",
    `the folder gives this file the name ${stack.name}, but stack ${stack.name} may be another application${originText(stack)}${content}`,
    {
      hint: `Give this one its own name: begin the file with \`name: NAME\`. If it is the same application, begin it with \`name: ${stack.name}\`, or apply it once with \`-p ${stack.name}\`.`,
    },
  );
}

function originText({ origins: [origin] }: Stack): string {
  return origin?.path ? ` (applied from ${origin.path} on ${origin.host})` : "";
}
