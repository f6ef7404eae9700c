/**
 * Decides what each mount becomes. A wrong guess must never lose data, so a folder is sent as files only if nothing can
 * write to it. Every other folder is a volume, whatever this machine has in it.
 *
 * Each boot begins with the files that were sent. Most files without `:ro` are configuration, so refusing them would refuse
 * most projects. They are mounted read-only instead: a write then fails, and cannot be lost later.
 */
import { dirname, posix, relative, sep } from "node:path";
import type { VolumeMount } from "#model/vm/vm-disk.ts";
import { hasNameOfData } from "../../vm/mount-text.ts";
import { EXTENSION, resolvePath } from "../read/shapes.ts";
import { entriesOf, flagOf, itemsOf, numberOf, textOf, type Value, valueAt } from "../read/value.ts";
import { dataFoldersOf, foldersInsideVolumes, hasMountFor } from "./image-folders.ts";
import { findHostPart, inspectPath, type LocalPath } from "./local-paths.ts";
import { anonymousVolumeKey, namedVolumeKey, pathVolumeKey } from "./names.ts";
import { isPreparedAtStart } from "./prepared-files.ts";
import type { Service } from "./services.ts";
import type { Translation } from "./translation.ts";
import { declareVolumes, type VolumeDraft } from "./volumes.ts";

type VolumeOptions = Pick<VolumeMount, "isReadOnly" | "subpath">;

export type Mount = { readonly path: string; readonly origin: Value } & (
  | ({ readonly kind: "volume"; readonly name: string } & VolumeOptions)
  | { readonly kind: "files"; readonly source: string; readonly isReadOnly: boolean }
  | { readonly kind: "tmpfs"; readonly options: readonly string[] }
);

type MountDraft =
  | Exclude<Mount, { kind: "volume" }>
  | (Pick<Mount, "path" | "origin"> & { readonly kind: "volume"; readonly volume: VolumeDraft } & VolumeOptions);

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
/** The official images only read these folders, and few files say `:ro` for them. */
const CONFIGURATION_PATH = /^\/(?:docker-entrypoint(?:-initdb)?\.d|etc\/nginx\/(?:conf\.d|templates))(?:\/|$)/;
const IS_MISSING = "does not exist, so it becomes an empty folder, as in Docker. If it is a file, create it first.";
/** Nothing writes to a script, but many commands begin with `chmod +x`, which fails if it is read-only. */
const SCRIPT = /\.(?:ba)?sh$/;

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
    ...requests.flatMap((request) => planOther(translation, request, images)),
    ...planBinds(
      translation,
      binds.filter((request) => !isOfHost(translation, request)),
    ),
  ];
  const byService = Map.groupBy(planned, ([service]) => service);
  const drafts = withImageFolders(
    translation,
    images,
    owners,
    new Map(services.map((service) => [service, byService.get(service)?.map(([, mount]) => mount) ?? []])),
  );
  const volumes = [...drafts.values()].flat().flatMap((mount) => (mount.kind === "volume" ? mount.volume : []));
  const names = declareVolumes(translation, volumes);
  function named(mount: MountDraft): Mount {
    if (mount.kind !== "volume") return mount;
    const { volume, ...others } = mount;
    return { ...others, name: names.get(volume.key) ?? "" };
  }
  const mounts = new Map(drafts.entries().map(([service, own]) => [service, own.map(named)]));
  for (const [service, own] of mounts) {
    const declared = translation.options.imageVolumes?.get(images.get(service) ?? "") ?? [];
    translation.innerFolders.push(...foldersInsideVolumes(service, own, declared));
  }
  return mounts;
}

type Planned = readonly [Service, MountDraft];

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

function planOther(
  translation: Translation,
  request: Request,
  images: ReadonlyMap<Service, string>,
): readonly Planned[] {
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
  const volume =
    source === ""
      ? draftAnonymous(translation, owner, { path, origin: value, images })
      : draftNamed(translation, request, source);
  return volume === undefined ? [] : [mountVolume(request, volume)];
}

function mountVolume({ service, value, path, isReadOnly }: Request, volume: VolumeDraft): Planned {
  const subpath = textOf(value, "type") === "volume" && textOf(value, "volume", "subpath");
  const options = { ...(isReadOnly && { isReadOnly }), ...(subpath && { subpath }) };
  return [service, { kind: "volume", volume, path, origin: value, ...options }];
}

function draftAnonymous(
  { prefix }: Translation,
  service: Service,
  { path, origin, images }: Pick<Mount, "path" | "origin"> & { readonly images: ReadonlyMap<Service, string> },
): VolumeDraft {
  const { name } = service;
  const last = posix.basename(path);
  return {
    key: anonymousVolumeKey(prefix, name, path),
    wordings: [last === name ? `${name} data` : `${name} ${last}`],
    owner: { service: name, image: images.get(service) ?? "", path },
    identity: `${name}:${path}`,
    origin,
    service,
  };
}

function draftNamed(translation: Translation, { service, value }: Request, key: string): VolumeDraft | undefined {
  const { project, report, prefix } = translation;
  const volume = valueAt(project.root, "volumes", key);
  if (volume === undefined)
    return report.refuse(value, `there is no volume "${key}". Add it to the top-level "volumes".`);
  const external = externalNameOf(volume, key);
  const common = { origin: volume, service };
  if (external !== undefined)
    return { ...common, key: namedVolumeKey("", external), wordings: [], identity: undefined };
  const option = (name: string): string => textOf(volume, "driver_opts", name);
  const isFolder = option("o")
    .split(",")
    .some((each) => /^r?bind$/.test(each));
  if (!["", "local"].includes(textOf(volume, "driver")) || (!isFolder && !["", "tmpfs"].includes(option("type")))) {
    const advice = "Remove the driver and its options, and let the data move in with `x-blixard.source`.";
    report.refuse(volume, `the cluster stores volumes itself, and mounts no other file systems. ${advice}`);
  }
  const given = textOf(volume, "name");
  // Other projects find a volume with a `name` by that alone.
  const naming =
    given === ""
      ? { key: namedVolumeKey(prefix, key), wordings: [key] }
      : { key: namedVolumeKey("", given), wordings: [] };
  const source = isFolder ? resolvePath(option("device"), project) : undefined;
  const settings = valueAt(volume, EXTENSION);
  return { ...common, ...naming, identity: given || volume.key, source, settings };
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
    const volume = draftFolder(translation, data, source, kind);
    return [
      ...files.flatMap(asFiles),
      ...[...data, ...implied.values()].map((each) =>
        mountVolume(each, { ...volume, service: each.service, origin: each.value }),
      ),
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
function draftFolder(
  translation: Translation,
  requests: readonly Request[],
  source: string,
  kind: LocalPath,
): Omit<VolumeDraft, "service" | "origin"> {
  const { report, prefix } = translation;
  const shown = translation.pathOf(source);
  // The key must be the same in every checkout, so a place outside of the project counts as the file has written it.
  const isInside = /^\.(?:\/|$)/.test(shown);
  const place = isInside ? shown : posix.normalize(`${textOf(requests[0]?.value, "written")}/`);
  const parts = place.split("/").filter((part) => /[a-z0-9]/i.test(part));
  const last = parts.at(-1) ?? "files";
  const wordings = [last, parts.length > 1 ? parts.slice(-2).join(" ") : `${last} dir`];
  const draft = { key: pathVolumeKey(prefix, place), wordings, identity: source, source };
  const { value, path } = requests.find(mayWrite) ?? requests[0] ?? {};
  if (value === undefined || path === undefined || requests.some(({ choice }) => choice === "volume")) return draft;
  if (kind === "missing" && posix.extname(path) !== "") report.note(value, `${shown} ${IS_MISSING}`);
  if (kind !== "folder") return draft;
  const advice = `For code or configuration, add :ro, or set \`x-blixard.mounts: { ${path}: files }\`. For data, set \`volume\` there.`;
  const explain = (name: string): void =>
    report.note(
      value,
      `${shown} counts as data. It moves into the volume ${name} once, and later changes here do not follow. ${advice}`,
    );
  return { ...draft, explain };
}

function planFiles(translation: Translation, request: Request, source: string, kind: LocalPath): readonly Planned[] {
  const { service, value: origin, path, isReadOnly } = request;
  const { report } = translation;
  const shown = translation.pathOf(source);
  if (kind === "special")
    return report.refuse(origin, `${shown} is a socket or a device, which a VM cannot reach. Remove the mount.`) ?? [];
  if (kind === "missing") {
    report.note(origin, `${shown} ${IS_MISSING}`);
    return [[service, { kind: "tmpfs", path, origin, options: isReadOnly ? ["ro"] : [] }]];
  }
  const isSealed = kind === "file" && mayWrite(request) && sealFile(translation, request, shown);
  return [[service, { kind: "files", path, origin, source: shown, isReadOnly: isReadOnly || isSealed }]];
}

/** Returns whether a file that Docker would let the program write becomes read-only. */
function sealFile(translation: Translation, { service, value, path, choice }: Request, shown: string): boolean {
  const { report, options } = translation;
  const discard = `\`x-blixard.mounts: { ${path}: files }\``;
  const loss = `what the program writes to ${shown} would be lost at its next start. For data, mount its folder. Otherwise, add :ro, or set ${discard}.`;
  if (hasNameOfData(shown) || choice === "volume") return report.refuse(value, loss) ?? false;
  if (SCRIPT.test(shown)) return false;
  if (isPreparedAtStart(service, path)) {
    const reason = "because the service changes its owner or mode when it starts";
    return report.note(value, `${shown} stays writable, ${reason}. To keep other changes, mount its folder.`) ?? false;
  }
  // Changing the mount would restart the service.
  if (
    options.stack?.services.some(({ name, writableFiles }) => name === service.name && writableFiles.includes(path))
  ) {
    translation.writableFiles.getOrInsert(service.name, []).push(path);
    return report.warn(value, loss) ?? false;
  }
  const advice = `To keep them, mount its folder. To allow changes that last until the next start, set ${discard}.`;
  report.note(value, `${shown} is read-only here, because the program's changes would be lost. ${advice}`);
  return true;
}

/**
 * Docker gives each folder of an image's `VOLUME` an anonymous volume, and keeps it for the next container. `volumes_from`
 * shares these too.
 */
function withImageFolders(
  translation: Translation,
  images: ReadonlyMap<Service, string>,
  owners: ReadonlyMap<Service, ReadonlyMap<Service, boolean>>,
  asked: ReadonlyMap<Service, readonly MountDraft[]>,
): ReadonlyMap<Service, readonly MountDraft[]> {
  const lenders = new Set(owners.values().flatMap((each) => each.keys().drop(1)));
  const foldersOf = (service: Service): readonly string[] => {
    // As with `docker compose run`, each run of a job begins with the files of its image.
    if (service.role !== "server" && !lenders.has(service)) return [];
    const declared = translation.options.imageVolumes?.get(images.get(service) ?? "");
    return dataFoldersOf(service, asked.get(service) ?? [], declared ?? []);
  };
  return new Map(
    asked.entries().map(([service, own]) => {
      const mounts = [...own];
      for (const [owner, isReadOnly] of [...(owners.get(service) ?? [])].toReversed()) {
        const origin = valueAt(owner.value, "image") ?? valueAt(owner.value, "build") ?? owner.value;
        for (const path of foldersOf(owner)) {
          if (hasMountFor(service, mounts, path)) continue;
          const advice =
            "To move Docker's data in, mount a volume with `x-blixard.source` there. If nothing there must be kept, put the folder under tmpfs.";
          const explain = (name: string): void =>
            translation.report.note(
              origin,
              `the image keeps data in ${path}, so that gets the volume ${name}. ${advice}`,
            );
          const volume = { ...draftAnonymous(translation, owner, { path, origin, images }), explain };
          mounts.push({ kind: "volume", volume, path, origin, ...(isReadOnly && { isReadOnly }) });
        }
      }
      return [service, mounts];
    }),
  );
}
