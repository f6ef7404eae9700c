/** Decides what the record of a stack becomes with an apply. Pure. */
import { create, toBinary } from "@bufbuild/protobuf";
import type { ApplyHeader, Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import {
  StackNameSource,
  type StackObject,
  StackObjectSchema,
  type StackOrigin,
  StackOriginSchema,
  StackSchema,
  type StackService,
} from "#gen/api/blixard/v1/stack_pb.ts";
import { StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSize } from "#base/quantity.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { comparableName, nameInStackId, placeInStackId } from "#model/stack.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import { isFromCompose } from "./guess-services.ts";
import { type FoundStack, MAXIMUM_ORIGINS, runningServicesOf } from "./read-stacks.ts";
import type { Recognition } from "./recognise-stack.ts";
import { objectPathsOf } from "./service-of.ts";
import { findWorkload, isWorkload, localPathOf, programPathOf, workloadOf, workloadPathOf } from "./stack-objects.ts";

export interface StackPlanning extends Pick<Recognition, "id" | "ids"> {
  readonly view: StoreView;
  readonly header: ApplyHeader;
  readonly project: string;
  /** These are in the project. */
  readonly declared: readonly (ObjectName & { readonly declaration: Declaration })[];
  readonly services: readonly StackService[];
  /** These stacks of the project have one of the `ids`. */
  readonly before: readonly FoundStack[];
}

/** A record is one value of the store, and is written in one transaction. */
export const MAXIMUM_STACK_BYTES = 1024 * 1024;
/** An undo may bring back what no longer exists, so a record keeps the names of this many services and objects. */
const REMEMBERED = 100;
const MAXIMUM_UNDECLARED = 1000;
/** An object of these kinds has nothing but what the file says. */
const DISPOSABLE_KINDS = ["service", "route", "certificate", "rule", "network", "backup-policy", "notifier", "image"];

/** @throws BlixardError REQUEST_TOO_LARGE */
export function planStack(planning: StackPlanning): StoredStack {
  const { view, header, project, id, ids, before, declared } = planning;
  const { compose } = header;
  const found = before.find(({ record }) => record.stack.id === id) ?? before[0];
  const earlier = found && (compose === undefined ? found.record : adopted(view, found));
  const objects = before.flatMap((each) => each.objects);
  const existing = new Set(objects.map(localPathOf));
  const paths = new Set(declared.map(localPathOf));
  const known = [...(earlier?.stack.services ?? []), ...(earlier?.formerServices ?? [])].map((service) =>
    withDeclaredName(service, planning.services),
  );
  const services = planning.services.map((service) => continued(planning, service, known, existing));
  const current = new Set(services.map(identityOf));
  const former =
    compose === undefined ? [] : distinct(known, identityOf).filter((each) => !current.has(identityOf(each)));
  const kept = new Set(services.flatMap((service) => [workloadPathOf(service), ...objectPathsOf(service)]));
  const stack = create(StackSchema, {
    id,
    project,
    ...nameOf(planning, earlier),
    isCompose: compose !== undefined,
    origins: withOrigin(
      before.flatMap(({ record }) => record.stack.origins),
      header,
    ),
    services,
    substitutes: compose?.substitutes ?? {},
    shownNotes: compose?.shownNotes ?? [],
  });
  const disposable = [
    ...declared.filter(isDisposable),
    ...(earlier?.disposable ?? []).filter((each) => !paths.has(localPathOf(each))),
  ];
  const record = create(StackRecordSchema, {
    stack,
    formerServices: withFewAbsent(former, (service) => workloadOf(view, project, service) !== undefined),
    otherIds: [...new Set(objects.map(({ appliedFrom }) => appliedFrom))].filter(
      (each) => each !== id && ids.has(each),
    ),
    disposable: withFewAbsent(compose === undefined ? [] : distinct(disposable, localPathOf), (each) =>
      [existing, paths].some((set) => set.has(localPathOf(each))),
    ).map(referenceTo),
    undeclared: objects
      .filter((each) => hasDataOrGuests(each) && !paths.has(localPathOf(each)) && !kept.has(localPathOf(each)))
      .slice(0, MAXIMUM_UNDECLARED)
      .map(referenceTo),
  });
  if (toBinary(StackRecordSchema, record).length <= MAXIMUM_STACK_BYTES) return { ...record, stack };
  const message = `the names of the stack's services and objects take more than ${formatSize(MAXIMUM_STACK_BYTES)}`;
  throw new BlixardError("REQUEST_TOO_LARGE", message, { hint: "Use several Compose projects." });
}

/** Returns the record that an apply of Compose files would have left, if release 0.2.0 or their TOML has made the stack. */
export function adopted(view: StoreView, found: FoundStack): StoredStack {
  const { record, objects } = found;
  const workloads = objects.filter(isWorkload).flatMap((object) => findWorkload(view, object) ?? []);
  if (record.stack.services.length > 0 || !workloads.some(isFromCompose)) return record;
  const services = [...runningServicesOf(view, found)];
  const disposable = [
    ...objects.filter(({ kind }) => DISPOSABLE_KINDS.includes(kind)),
    // The translation names these after the stack. Any other may be a generated one.
    ...services
      .flatMap((each) => each.objects)
      .filter(({ kind, name }) => kind === "secret" && name.startsWith(`${record.stack.name}-`)),
  ];
  return {
    ...record,
    stack: { ...record.stack, services },
    disposable: distinct(disposable, localPathOf).map(referenceTo),
  };
}

export function hasDataOrGuests(object: Pick<ObjectName, "kind">): boolean {
  return isWorkload(object) || object.kind === volumeKind.name;
}

/** A secret whose value the file does not have, such as a generated one, is data. */
function isDisposable({ kind, declaration: { content } }: StackPlanning["declared"][number]): boolean {
  const spec = content.case === "object" ? content.value.spec : undefined;
  return kind === "secret" ? Boolean(spec?.["value"] || spec?.["valueBase64"]) : DISPOSABLE_KINDS.includes(kind);
}

function nameOf({ header: { compose }, id }: StackPlanning, earlier: StoredStack | undefined) {
  if (compose === undefined)
    return { name: nameInStackId(id), nameSource: placeInStackId(id) ? StackNameSource.GUESSED : StackNameSource.FILE };
  // `-p shop` only selects the stack, if that has had this name without the option.
  const kept = compose.nameSource === StackNameSource.CHOSEN ? earlier?.stack.nameSource : undefined;
  return { name: compose.name, nameSource: kept || compose.nameSource };
}

/** The path that a renamed folder has left is forgotten, because another application may get it. */
function withOrigin(origins: readonly StackOrigin[], header: ApplyHeader): StackOrigin[] {
  const { host, path, location, folderLocation, repositoryLocation, compose } = header;
  if (location === "") return origins.slice(0, MAXIMUM_ORIGINS);
  const { folderId = "", guessedName = "" } = compose ?? {};
  const others = origins.filter(
    (each) => each.location !== location && (folderId === "" || each.folderId !== folderId),
  );
  const place = { host, path, location, folderLocation, repositoryLocation };
  return [create(StackOriginSchema, { ...place, folderId, guessedName }), ...others].slice(0, MAXIMUM_ORIGINS);
}

/** The names of objects do not show whether a service is called `my_db` or `my-db`. Only a guessed one has no image. */
function withDeclaredName(guessed: StackService, declared: readonly StackService[]): StackService {
  if (guessed.image !== "") return guessed;
  const same =
    declared.find(({ name }) => comparableName(name) === comparableName(guessed.name)) ??
    declared.find(({ object, program }) => object === guessed.object && program === guessed.program);
  return { ...guessed, name: same?.name ?? guessed.name };
}

/** A service keeps the names of what it has had while that exists, because the apply may fail and go back. */
function continued(
  { view, project }: StackPlanning,
  service: StackService,
  known: readonly StackService[],
  existing: ReadonlySet<string>,
): StackService {
  const own = known.filter(({ name }) => name === service.name);
  const { profiles, isSkipped } = service;
  const running = isSkipped ? own.find((each) => workloadOf(view, project, each) !== undefined) : undefined;
  const next = { ...(running ?? service), profiles, isSkipped, hasLeft: false, status: undefined };
  const all = [service, ...own];
  const objects = all.flatMap((each) =>
    each.objects.filter((one) => each === service || existing.has(localPathOf(one))),
  );
  const volumes = all.flatMap((each) =>
    each.volumes.filter(({ name }) => each === service || existing.has(localPathOf({ kind: volumeKind.name, name }))),
  );
  return { ...next, objects: distinct(objects, localPathOf), volumes: distinct(volumes, ({ name }) => name) };
}

function identityOf(service: StackService): string {
  return `${service.name} ${programPathOf(service)}`;
}

/** The first one with each key stays. */
function distinct<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return [...Map.groupBy(items, keyOf).values()].flatMap((same) => same.slice(0, 1));
}

function withFewAbsent<T>(items: readonly T[], exists: (item: T) => boolean): T[] {
  let absentCount = 0;
  return items.filter((item) => exists(item) || ++absentCount <= REMEMBERED);
}

function referenceTo({ kind, name }: Pick<ObjectName, "kind" | "name">): StackObject {
  return create(StackObjectSchema, { kind, name });
}
