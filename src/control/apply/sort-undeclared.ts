/**
 * Decides what becomes of the objects of a stack that an apply does not declare. Pure.
 *
 *   its service is in the file, but not applied now     ─► it stays, and nobody is warned
 *   its service has left the file, or it may have data  ─► it stays until --prune
 *   the key that has created it is gone                 ─► it is deleted
 *
 * A service counts as applied if its workload is declared. So a record that a later request has written cannot make an
 * apply delete a service that it has skipped.
 */
import type { ApplyHeader } from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { ruleKind } from "#kinds/declared/network/rule.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { type ObjectName, pathOf } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { describe, invalid, listFirst } from "#model/names.ts";
import { qualifiedName } from "#model/project.ts";
import { imageUsersOf } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import { objectPathsOf } from "../stacks/service-of.ts";
import {
  isWorkload,
  localPathOf,
  programPathOf,
  type StoredObject,
  workloadOf,
  workloadPathOf,
} from "../stacks/stack-objects.ts";
import { ownerOf } from "./plan-owners.ts";
import type { Planning } from "./steps.ts";

type Search = Pick<Planning, "view" | "targets" | "header" | "stack">;

export interface Undeclared {
  /** These go without --prune. */
  readonly obsolete: readonly StoredObject[];
  /** These include the obsolete ones. */
  readonly prunable: readonly StoredObject[];
}

const NAMED_OBJECTS = 10;
/** A generated password opens the data, and an authority issues only a few certificates in a week. */
const KEPT_WITH_DATA = [
  volumeKind.name,
  "image",
  "template",
  "secret",
  "certificate",
  "backup-target",
  "backup-policy",
];

function pathsOf(project: string, services: readonly StackService[]): ReadonlySet<string> {
  const local = services.flatMap((service) => [workloadPathOf(service), ...objectPathsOf(service)]);
  return new Set(local.map((path) => path.replace("/", `/${project}/`)));
}

/** Returns the services of a record that the apply does not declare. */
function findOthers({ view, targets }: Search, { stack: { project, services }, formerServices }: StoredStack) {
  const isDeclared = ({ kind, object }: StackService): boolean => targets.has(pathOf({ kind, project, name: object }));
  const applied = new Set(services.filter(isDeclared).map(({ name }) => name));
  const inFile = new Set(services.map(({ name }) => name));
  const running = formerServices.filter((each) => workloadOf(view, project, each) !== undefined && !isDeclared(each));
  // After a rename, several services name one program. The latest counts.
  const latest = [...Map.groupBy(running, programPathOf).values()].flatMap((same) => same.slice(0, 1));
  return {
    skipped: [...services, ...latest].filter(({ name }) => inFile.has(name) && !applied.has(name)),
    left: latest.filter(({ name }) => !inFile.has(name)),
    replaced: latest.filter(({ name }) => applied.has(name)),
  };
}

/** @param undeclared each comes before what it uses @throws BlixardError INVALID_ARGUMENT */
export function sortUndeclared(search: Search, undeclared: readonly StoredObject[]): Undeclared {
  const { view, header, targets, stack } = search;
  if (header.pruneAll) return { obsolete: [], prunable: chooseForDeletion(search, undeclared) };
  const [spared, ofLeft, disposable] = [new Set<string>(), new Set<string>(), new Set<string>()];
  for (const [project, record] of header.compose === undefined ? [] : stack.records) {
    const { skipped, left, replaced } = findOthers(search, record);
    for (const path of pathsOf(project, skipped)) spared.add(path);
    for (const path of pathsOf(project, left)) ofLeft.add(path);
    for (const { kind, object } of replaced) disposable.add(pathOf({ kind, project, name: object }));
    for (const object of record.disposable) disposable.add(pathOf({ ...object, project }));
  }
  // One rule makes a network refuse all that it does not allow, so the last rules must go together.
  const hasRules = targets.values().some(({ kind }) => kind === ruleKind.name);
  const isKeptBy = (paths: ReadonlySet<string>, object: StoredObject): boolean =>
    paths.has(pathOf(object)) && (hasRules || object.kind !== ruleKind.name);
  const candidates = undeclared.filter((object) => !isKeptBy(spared, object));
  const keyless = candidates.filter((object) => disposable.has(pathOf(object)) && !isKeptBy(ofLeft, object));
  const obsolete = withoutUsed(view, keyless, (user) => targets.has(pathOf(user)));
  // What a skipped service or an object of the user still needs is in no apply's way.
  const pruned = new Set(candidates.map(pathOf));
  const needed = keyless.filter(
    (object) => !withoutUsed(view, [object], (user) => targets.has(pathOf(user)) || pruned.has(pathOf(user)))[0],
  );
  return { obsolete, prunable: candidates.filter((object) => !needed.includes(object) && !isKeptData(header, object)) };
}

function isKeptData({ keepData }: ApplyHeader, { kind }: StoredObject): boolean {
  return keepData && kind === volumeKind.name;
}

/** Returns those of the objects whose users all go with them, or give them up. */
function withoutUsed(
  view: StoreView,
  objects: readonly StoredObject[],
  givesUp: (user: ObjectName) => boolean,
): readonly StoredObject[] {
  const free = new Set<string>();
  for (const object of objects) {
    const users =
      object.kind === "image" ? [...imageUsersOf(view, qualifiedName(object))] : [...view.usersOf(object).values()];
    const goes = (user: ObjectName): boolean => {
      const vm = user.kind === "vm" ? view.findVm(user.name, user.project) : undefined;
      const owner = vm?.intent.owner === undefined ? user : ownerOf(view, vm);
      return owner === undefined || vm?.intent.desiredState === "deleted" || free.has(pathOf(owner)) || givesUp(owner);
    };
    if (isWorkload(object) || users.every(goes)) free.add(pathOf(object));
  }
  return objects.filter((object) => free.has(pathOf(object)));
}

/** @throws BlixardError INVALID_ARGUMENT */
function chooseForDeletion({ view, header, stack }: Search, all: readonly StoredObject[]): readonly StoredObject[] {
  const objects = all.filter(({ kind }) => !header.keepData || !KEPT_WITH_DATA.includes(kind));
  if (header.services.length === 0) return objects;
  const records = [...stack.records.values()];
  const known = new Set(records.flatMap(allServicesOf).map(({ name }) => name));
  const unknown = header.services.find((name) => !known.has(name));
  if (unknown !== undefined)
    throw invalid(
      "header.services",
      `the stack has no service ${describe(unknown)}`,
      "Name services of its Compose file.",
    );
  const chosen = new Set(records.flatMap((record) => [...ownPathsOf(record, header.services)]));
  return withoutUsed(
    view,
    objects.filter((object) => chosen.has(pathOf(object))),
    () => false,
  );
}

function allServicesOf({ stack, formerServices }: StoredStack): readonly StackService[] {
  return [...stack.services, ...formerServices];
}

/** Returns what only the services with these names have. @throws BlixardError INVALID_ARGUMENT */
function ownPathsOf(record: StoredStack, names: readonly string[]): ReadonlySet<string> {
  const { project, services } = record.stack;
  const isNamed = ({ name }: StackService): boolean => names.includes(name);
  const workloads = new Set(services.filter(isNamed).map(workloadPathOf));
  const staying = services.filter((service) => !isNamed(service));
  const neighbour = staying.find((service) => workloads.has(workloadPathOf(service)));
  if (neighbour === undefined)
    return pathsOf(project, allServicesOf(record).filter(isNamed)).difference(pathsOf(project, staying));
  throw new BlixardError(
    "INVALID_ARGUMENT",
    `service ${neighbour.name} runs in the same VM, so it would be deleted too`,
    {
      hint: "Name it too, or remove the service from the file.",
    },
  );
}

/** Names what stays although the file no longer has it. A Compose file has services, and no objects. */
export function describeLeft(search: Search, left: readonly StoredObject[]): readonly string[] {
  const records = search.header.compose === undefined ? [] : [...search.stack.records];
  const paths = new Set(left.map(pathOf));
  const services = records.flatMap(([project, record]) =>
    findOthers(search, record)
      .left.filter(({ kind, object }) => paths.has(pathOf({ kind, project, name: object })))
      .map((service) => ({ project, service })),
  );
  const explained = new Set(services.flatMap(({ project, service }) => [...pathsOf(project, [service])]));
  const disposable = new Set(records.flatMap(([, record]) => record.disposable.map(localPathOf)));
  // A disposable object stays only while something uses it, so the user has nothing to decide about it.
  const isSilent = (object: StoredObject): boolean =>
    explained.has(pathOf(object)) || disposable.has(localPathOf(object));
  const titles = [
    ...services.map(({ service }) => `service ${service.name}`),
    ...left.filter((object) => !isSilent(object)).map((object) => titleInFile(search, object)),
  ];
  const fate =
    titles.length === 1
      ? "is no longer declared, but stays. --prune deletes it"
      : "are no longer declared, but stay. --prune deletes them";
  return titles.length === 0 ? [] : [`${listFirst(titles, NAMED_OBJECTS)} ${fate}.`];
}

/** Says of a volume how the Compose file has named it. */
export function titleInFile({ stack }: Search, object: ObjectName): string {
  const record = object.kind === volumeKind.name ? stack.records.get(object.project) : undefined;
  const mounts = (record === undefined ? [] : allServicesOf(record)).flatMap(({ name, volumes }) =>
    volumes.filter((volume) => volume.name === object.name).map(({ source, path }) => source || `${path} of ${name}`),
  );
  return mounts[0] === undefined ? describeObject(object) : `${describeObject(object)} (${mounts[0]})`;
}
