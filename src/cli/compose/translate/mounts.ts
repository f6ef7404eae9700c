/**
 * Decides what each mount becomes. A wrong guess must never lose data, so a folder is sent as files only if nothing can
 * write to it. Every other folder is a volume, whatever this machine has in it.
 */
import { dirname, posix, relative, sep } from "node:path";
import { EXTENSION, resolvePath } from "../read/shapes.ts";
import { entriesOf, flagOf, itemsOf, numberOf, type Origin, textOf, type Value, valueAt } from "../read/value.ts";
import { dataFoldersOf, hasMountFor } from "./image-folders.ts";
import { findHostPart, inspectPath, type LocalPath } from "./local-paths.ts";
import { namedVolumeName, pathVolumeName } from "./names.ts";
import type { Service } from "./services.ts";
import type { Translation } from "./translation.ts";

export type Mount = { readonly path: string; readonly origin: Value } & (
  | { readonly kind: "volume"; readonly name: string }
  | { readonly kind: "files"; readonly source: string; readonly isReadOnly: boolean }
  | { readonly kind: "tmpfs"; readonly options: readonly string[] }
);

/** A service has asked for this mount, or has it from its `owner` through `volumes_from`. */
interface Request {
  readonly service: Service;
  readonly owner: Service;
  readonly value: Value;
  readonly path: string;
  readonly isReadOnly: boolean;
  /** What `x-blixard.mounts` says, if anything. */
  readonly choice: string;
}

/** No VM can have that many, and the limit bounds what `volumes_from` multiplies. */
const MAXIMUM_REQUESTS = 100;
const FIRST_SIZE = "10GiB";
const LARGEST_SIZE = "1TiB";
/** The official images only read these folders, and few files say `:ro` for them. */
const CONFIGURATION_PATH = /^\/(?:docker-entrypoint(?:-initdb)?\.d|etc\/nginx\/(?:conf\.d|templates))(?:\/|$)/;
const IS_MISSING = "does not exist, so it becomes an empty folder, as in Docker. If it is a file, create it first.";
const DATA_FILE = /\.(?:db|sqlite3?|duckdb|rdb|aof)$|acme\.json$/i;

/** Also declares the volumes. */
export function planMounts(
  translation: Translation,
  services: readonly Service[],
  images: ReadonlyMap<Service, string>,
): ReadonlyMap<Service, readonly Mount[]> {
  const byName = new Map(services.map((service) => [service.name, service]));
  const owners = new Map(services.map((service) => [service, ownersOf(translation, service, byName)]));
  const requests = [...owners].flatMap(([service, own]) => requestsOf(translation, service, own));
  const binds = requests.filter(({ value }) => textOf(value, "type") === "bind");
  const planned = [
    ...requests.flatMap((request) => planOther(translation, request)),
    ...planBinds(
      translation,
      binds.filter((request) => !isOfHost(translation, request)),
    ),
  ];
  const byService = Map.groupBy(planned, ([service]) => service);
  return withImageFolders(
    translation,
    images,
    new Map(owners.entries().map(([service, own]) => [service, [...own.keys()]])),
    new Map(services.map((service) => [service, byService.get(service)?.map(([, mount]) => mount) ?? []])),
  );
}

type Planned = readonly [Service, Mount];

/** Returns the service and those from which it has volumes, each with whether it gets them read-only. */
function ownersOf(
  { report }: Translation,
  service: Service,
  byName: ReadonlyMap<string, Service>,
): ReadonlyMap<Service, boolean> {
  // The map grows while it is read, because the others may have volumes from further services.
  const owners = new Map([[service, false]]);
  for (const [owner, isForcedReadOnly] of owners) {
    if (owners.size > MAXIMUM_REQUESTS) {
      report.refuse(service.value, `it has volumes from more than ${MAXIMUM_REQUESTS} services. Name the volumes.`);
      return new Map([[service, false]]);
    }
    for (const item of itemsOf(owner.value, "volumes_from")) {
      const [name = "", access] = textOf(item).split(":");
      const other = byName.get(name);
      if (other !== undefined) owners.getOrInsert(other, isForcedReadOnly || access === "ro");
      else if (name === "container") report.refuse(item, "there are no other containers. Name a service of this file.");
    }
  }
  return owners;
}

function requestsOf(
  { report }: Translation,
  service: Service,
  owners: ReadonlyMap<Service, boolean>,
): readonly Request[] {
  const requests = new Map<string, Request>();
  for (const [owner, isForcedReadOnly] of owners) {
    for (const [path, value] of entriesOf(owner.value, "volumes")) {
      const isReadOnly = isForcedReadOnly || flagOf(value, "read_only") === true;
      const choice = entriesOf(owner.settings, "mounts").find(([given]) => posix.resolve("/", given) === path)?.[1];
      requests.getOrInsert(path, { service, owner, value, path, isReadOnly, choice: textOf(choice) });
    }
    if (requests.size > MAXIMUM_REQUESTS)
      return report.refuse(service.value, `it has more than ${MAXIMUM_REQUESTS} mounts. Mount their folders.`) ?? [];
  }
  for (const [path, choice] of entriesOf(service.settings, "mounts")) {
    if (textOf(requests.get(posix.resolve("/", path))?.value, "type") !== "bind")
      report.refuse(choice, "the service mounts no file or folder at this path");
  }
  return [...requests.values()];
}

function isOfHost({ report }: Translation, { value, path }: Request): boolean {
  const part = findHostPart(textOf(value, "written"), path);
  if (part !== undefined) report[part.isRefused ? "refuse" : "note"](value, part.message);
  return part !== undefined;
}

function planOther(translation: Translation, request: Request): readonly Planned[] {
  const { service, owner, value, path, isReadOnly } = request;
  const [type, source] = [textOf(value, "type"), textOf(value, "source")];
  if (type === "bind") return [];
  if (type === "tmpfs") {
    const [sizeBytes, mode] = [numberOf(value, "tmpfs", "size"), textOf(value, "tmpfs", "mode")];
    const options = [
      sizeBytes ? `size=${sizeBytes}` : "",
      mode && `mode=${mode.padStart(3, "0")}`,
      isReadOnly ? "ro" : "",
    ];
    return [[service, { kind: "tmpfs", path, origin: value, options: options.filter(Boolean) }]];
  }
  if (type !== "volume")
    return translation.report.refuse(value, `a VM has no mounts of the type ${type}. Use a volume or a folder.`) ?? [];
  const name =
    source === "" ? declareAnonymous(translation, owner, path, value) : declareNamed(translation, request, source);
  return name === undefined ? [] : [mountVolume(translation, request, name)];
}

function mountVolume({ report }: Translation, { service, value, path, isReadOnly }: Request, name: string): Planned {
  if (isReadOnly) report.note(value, "the volume is writable here, because a VM mounts no volume read-only");
  return [service, { kind: "volume", name, path, origin: value }];
}

interface VolumeDraft {
  readonly name: string;
  readonly identity: string;
  readonly origin: Origin;
  /** A service that mounts it. */
  readonly service: Service;
  /** The absolute path of the data that moves in. */
  readonly source?: string | undefined;
  readonly settings?: Value | undefined;
}

function declareVolume(
  translation: Translation,
  { name, identity, origin, service, source, settings }: VolumeDraft,
): string {
  const table = translation.declare("volume", name, origin, identity);
  const chosen =
    valueAt(settings, "copies") ?? valueAt(service.settings, "copies") ?? valueAt(translation.settings, "copies");
  table.set("size", FIRST_SIZE);
  table.set("max_size", LARGEST_SIZE);
  if (chosen !== undefined || !table.has("copies")) {
    table.set("copies", numberOf(chosen) ?? 2, chosen);
    table.set("min_copies", numberOf(chosen) ?? 1, chosen);
  }
  table.set("source", source && translation.pathOf(source));
  translation.passOn("volume", table, entriesOf(settings));
  return name;
}

function declareAnonymous(translation: Translation, service: Service, path: string, origin: Origin): string {
  const identity = `${service.name}:${path}`;
  return declareVolume(translation, { name: pathVolumeName(translation.prefix, identity), identity, origin, service });
}

function declareNamed(translation: Translation, { service, value }: Request, key: string): string | undefined {
  const { project, report, prefix } = translation;
  const volume = valueAt(project.root, "volumes", key);
  if (volume === undefined)
    return report.refuse(value, `there is no volume "${key}". Add it to the top-level "volumes".`);
  const external = externalNameOf(volume, key);
  if (external !== undefined) return namedVolumeName("", external);
  const option = (name: string): string => textOf(volume, "driver_opts", name);
  const isFolder = option("o")
    .split(",")
    .some((each) => /^r?bind$/.test(each));
  if (!["", "local"].includes(textOf(volume, "driver")) || (!isFolder && !["", "tmpfs"].includes(option("type")))) {
    const advice = "Remove the driver and its options, and let the data move in with `x-blixard.source`.";
    report.refuse(volume, `the cluster stores volumes itself, and mounts no other file systems. ${advice}`);
  }
  const given = textOf(volume, "name");
  const name = given === "" ? namedVolumeName(prefix, key) : namedVolumeName("", given);
  const source = isFolder ? resolvePath(option("device"), project) : undefined;
  const settings = valueAt(volume, EXTENSION);
  return declareVolume(translation, { name, identity: given || volume.key, origin: volume, service, source, settings });
}

/** Undefined: the file itself declares the volume, the network or the secret. */
export function externalNameOf(value: Value, key: string): string | undefined {
  const inner = textOf(value, "external", "name");
  return inner === "" && flagOf(value, "external") !== true ? undefined : inner || textOf(value, "name") || key;
}

function mayBeData({ choice, path }: Request): boolean {
  return choice === "" ? !CONFIGURATION_PATH.test(path) : choice === "volume";
}

function mayWrite(request: Request): boolean {
  return mayBeData(request) && (!request.isReadOnly || request.choice === "volume");
}

function planBinds(translation: Translation, requests: readonly Request[]): readonly Planned[] {
  const bySource = Map.groupBy(requests, ({ value }) => textOf(value, "source"));
  const taken = new Set(requests.map(({ service, path }) => `${service.name} ${path}`));
  return [...bySource].flatMap(([source, own]) => {
    const kind = inspectPath(source);
    const asFiles = (request: Request) => planFiles(translation, request, source, kind);
    const isFolder = kind !== "file" && kind !== "special";
    const { data = [], files = [] } = Object.groupBy(own, (each) => (isFolder && mayBeData(each) ? "data" : "files"));
    const [first] = data;
    const outer = first === undefined ? [] : throughOuterFolders(source, bySource);
    // A missing path with an extension is more likely a file than a folder into which another service writes.
    const isMissingFile = kind === "missing" && posix.extname(source) !== "";
    if (first === undefined || ![...data, ...(isMissingFile ? [] : outer)].some(mayWrite)) return own.flatMap(asFiles);
    const users = new Set(data.map(({ service }) => service));
    const implied = new Map(
      outer
        .filter(({ service, path }) => !users.has(service) && !taken.has(`${service.name} ${path}`))
        .map((request) => [request.service, request]),
    );
    const name = declareFolder(translation, data, source, kind);
    return [
      ...files.flatMap(asFiles),
      ...[...data, ...implied.values()].map((each) => mountVolume(translation, each, name)),
    ];
  });
}

/** A service also sees a folder if it mounts one above it. Returns these mounts, each with the inner folder's path. */
function throughOuterFolders(inner: string, bySource: ReadonlyMap<string, readonly Request[]>): readonly Request[] {
  const found: Request[] = [];
  for (let outer = inner; outer !== dirname(outer);) {
    outer = dirname(outer);
    const below = relative(outer, inner).replaceAll(sep, "/");
    for (const request of bySource.get(outer)?.filter(mayBeData) ?? [])
      found.push({ ...request, path: posix.join(request.path, below) });
  }
  return found;
}

/** @param requests mount the same folder */
function declareFolder(
  translation: Translation,
  requests: readonly Request[],
  source: string,
  kind: LocalPath,
): string {
  const shown = translation.pathOf(source);
  // The name must be the same in every checkout, so a place outside of the project counts as the file has written it.
  const written = textOf(requests[0]?.value, "written");
  const isInside = /^\.(?:\/|$)/.test(shown);
  const name = pathVolumeName(translation.prefix, isInside ? shown : posix.normalize(`${written}/`));
  for (const { service, value } of requests)
    declareVolume(translation, { name, identity: source, origin: value, service, source });
  const { value, path } = requests.find(mayWrite) ?? requests[0] ?? {};
  if (value === undefined || path === undefined || requests.some(({ choice }) => choice === "volume")) return name;
  if (kind === "folder") {
    const effect = `It moves into the volume ${name} once, and later changes here do not follow.`;
    const advice = `For code or configuration, add :ro, or set \`x-blixard.mounts: { ${path}: files }\`. For data, set \`volume\` there.`;
    translation.report.note(value, `${shown} counts as data. ${effect} ${advice}`);
  }
  if (kind === "missing" && posix.extname(path) !== "") translation.report.note(value, `${shown} ${IS_MISSING}`);
  return name;
}

function planFiles(translation: Translation, request: Request, source: string, kind: LocalPath): readonly Planned[] {
  const { service, value: origin, path, isReadOnly, choice } = request;
  const { report } = translation;
  const shown = translation.pathOf(source);
  if (kind === "special")
    return report.refuse(origin, `${shown} is a socket or a device, which a VM cannot reach. Remove the mount.`) ?? [];
  if (kind === "missing") {
    report.note(origin, `${shown} ${IS_MISSING}`);
    return [[service, { kind: "tmpfs", path, origin, options: isReadOnly ? ["ro"] : [] }]];
  }
  if (kind === "file" && mayWrite(request)) {
    const loss = `what the program writes to ${shown} would be lost at its next start`;
    const advice = `For data, mount its folder. Otherwise, add :ro, or set \`x-blixard.mounts: { ${path}: files }\`.`;
    report[DATA_FILE.test(source) || choice === "volume" ? "refuse" : "note"](origin, `${loss}. ${advice}`);
  }
  return [[service, { kind: "files", path, origin, source: shown, isReadOnly }]];
}

/**
 * Docker gives each folder of an image's `VOLUME` an anonymous volume, and keeps it for the next container. `volumes_from`
 * shares these too.
 */
function withImageFolders(
  translation: Translation,
  images: ReadonlyMap<Service, string>,
  owners: ReadonlyMap<Service, readonly Service[]>,
  asked: ReadonlyMap<Service, readonly Mount[]>,
): ReadonlyMap<Service, readonly Mount[]> {
  const lenders = new Set(owners.values().flatMap((each) => each.slice(1)));
  const foldersOf = (service: Service): readonly string[] => {
    // As with `docker compose run`, each run of a job begins with the files of its image.
    if (service.role !== "server" && !lenders.has(service)) return [];
    const declared = translation.options.imageVolumes?.get(images.get(service) ?? "");
    return dataFoldersOf(service, asked.get(service) ?? [], declared ?? []);
  };
  return new Map(
    asked.entries().map(([service, own]) => {
      const mounts = [...own];
      for (const owner of owners.get(service)?.toReversed() ?? []) {
        const origin = valueAt(owner.value, "image") ?? valueAt(owner.value, "build") ?? owner.value;
        for (const path of foldersOf(owner)) {
          if (hasMountFor(service, mounts, path)) continue;
          const advice = "If nothing there must be kept, put the folder under tmpfs.";
          translation.report.note(origin, `the image keeps data in ${path}, so that gets a volume. ${advice}`);
          mounts.push({ kind: "volume", name: declareAnonymous(translation, owner, path, origin), path, origin });
        }
      }
      return [service, mounts];
    }),
  );
}
