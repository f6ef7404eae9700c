/**
 * Manifests of images. The nodes store the content; the store only knows which images exist and who uses them.
 *
 * A shared image is a copy of its manifest. It belongs to no project. A flag on the original would show the owner's
 * project to everybody, and let its users delete what others need. Chunks are named by their content, so the copy needs
 * no space. Callers name images only by name, never by digest, and only nodes may read chunks.
 */
import { create } from "@bufbuild/protobuf";
import { ObjectReferenceSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { useOfProject } from "#kinds/links.ts";
import { BlixardError } from "#base/errors.ts";
import { FILE_ARCHIVES, type ImageManifest, type ImageReference } from "#model/image/image.ts";
import { imageNotFound } from "#model/not-found.ts";
import { withoutSecrets } from "#model/vm/vm-spec.ts";
import { qualifiedName, SHARED, splitQualifiedName } from "#model/project.ts";
import { MAXIMUM_EARLIER_VERSIONS } from "#model/image/image-versions.ts";
import { hasSameContent } from "#base/same-content.ts";
import { noUsage, type Usage, usageOfImage } from "#model/quota.ts";
import { settle } from "../kv/compare-and-swap.ts";
import {
  imageDeletionKey,
  imageKey,
  imageUserKey,
  imageUserPrefix,
  imageVersionKey,
  imageVersionPrefix,
  kindPrefix,
  parseKey,
  vmKey,
} from "../kv/keys.ts";
import type { CallOptions, Compare, KeyValueStore, StoreOperation } from "../kv/key-value-store.ts";
import { holderCodec, imageCodec, imageDeletionCodec, imageUserCodec, vmIntentCodec } from "../records/codecs.ts";
import { type Answered, digestRequest, findAnswer, type OnceRequest, settleOnce } from "../writes/operations.ts";
import type { Versioned } from "../records/record-codec.ts";
import { linkKeys } from "../writes/link-writes.ts";
import { type QuotaGate, withoutQuotas } from "../writes/quota-gate.ts";
import { deleteKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

/** A repeated request gets the image without the checksums of its chunks. It may have been deleted since. */
export interface ImageWritten extends Answered<ImageManifest> {
  /** False if an image with this name and content already existed. */
  readonly created: boolean;
}

export interface ImageRequest {
  readonly project: string;
  readonly name: string;
  readonly operationId: string;
  readonly timeMs: number;
}

export interface TemplateRequest {
  readonly project: string;
  readonly name: string;
  /** This is the name or the ID that the caller gave. */
  readonly vm: string;
}

export interface WriteOptions extends CallOptions {
  /** Whether other content under the name of an image becomes its new version. Default: it is refused. */
  readonly allowsNewVersion?: boolean;
  /** A new version remembers the one that it replaces: see `ImageManifest.replacedDigest`. Default false. */
  readonly isForApply?: boolean;
  /** A new version does not get the name, and a new image is unclaimed: see `ImageManifest.isUnclaimed`. Default false. */
  readonly isStaged?: boolean;
  /** The project does not exist yet, so it has no quota. Default false. */
  readonly isEarly?: boolean;
}

export interface VersionChoice extends Pick<ImageRequest, "project" | "name" | "operationId"> {
  /** Nothing changes unless the name stands for the version with this digest. */
  readonly from: string;
  readonly to: string;
  /** Default: it stays. */
  readonly appliedFrom?: string | undefined;
  /** Default false. */
  readonly isUnclaimed?: boolean;
}

export interface ImageRepository {
  /**
   * Idempotent by the manifest's operation ID. If an image with the same name and digest exists, this is a success.
   * @throws BlixardError IMAGE_NAME_TAKEN, OPERATION_ID_REUSED, STORE_*
   */
  create(image: ImageManifest, options?: WriteOptions): Promise<ImageWritten>;
  /** Stores the archive of a mount for a project that does not exist yet, and so has no quota. @throws as `create` */
  createEarly(archive: ImageManifest): Promise<ImageWritten>;
  /** Stores a shared copy of the manifest. @throws BlixardError IMAGE_NOT_FOUND; like `create` */
  share(request: ImageRequest, options?: WriteOptions): Promise<ImageWritten>;
  /** Lets the name stand for one of the image's versions. @throws BlixardError IMAGE_NOT_FOUND, STORE_* */
  chooseVersion(choice: VersionChoice, options?: CallOptions): Promise<void>;
  /** Each attempt to save a guest has other content, so the request identifies a template. */
  createTemplate(template: ImageManifest, request: TemplateRequest, options?: CallOptions): Promise<ImageWritten>;
  /** The template that this request has created before. @throws BlixardError OPERATION_ID_REUSED, STORE_* */
  createdTemplate(
    operationId: string,
    request: TemplateRequest,
    options?: CallOptions,
  ): Promise<ImageManifest | undefined>;
  get(qualifiedName: string, options?: ReadOptions): Promise<Versioned<ImageManifest> | undefined>;
  /** It includes the earlier versions. */
  list(options?: CallOptions): Promise<readonly Versioned<ImageManifest>[]>;
  /** Returns the IDs of the VMs that use the image. */
  users(qualifiedName: string, options?: CallOptions & { readonly limit?: number }): Promise<readonly string[]>;
  /** Images that were deleted in the last 90 days and not imported again. */
  deletions(options?: CallOptions): Promise<readonly ImageReference[]>;
  /** Records the deletion. @throws BlixardError IMAGE_IN_USE, IMAGE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  delete(request: ImageRequest, options?: CallOptions): Promise<Answered<ImageManifest>>;
}

const USERS_IN_MESSAGE = 3;
const DELETION_RETENTION_MS = 90 * 24 * 3600_000;
/** Each deletion removes more old records than it adds, so they cannot accumulate. */
const EXPIRED_PER_DELETION = 10;
const answerCodec: typeof imageCodec = { ...imageCodec, encode: (image) => imageCodec.encode(withoutChunks(image)) };

export function createImageRepository(store: KeyValueStore, withinQuota = withoutQuotas(store)): ImageRepository {
  /** @param plan returns the image, and what must be unchanged for it */
  async function put(
    request: Omit<OnceRequest<ImageManifest>, "codec" | "options"> & { readonly options: WriteOptions | undefined },
    plan: () => Promise<{ readonly image: ImageManifest; readonly compare: readonly Compare[] }>,
  ): Promise<ImageWritten> {
    const { options } = request;
    let isNew = false;
    const written = await settleOnce(store, { ...request, codec: answerCodec }, async (once) => {
      const { image, compare } = await plan();
      const { project, name } = image;
      const key = imageKey(qualifiedName(image));
      const existing = await readRecord(store, key, imageCodec, options);
      isNew = existing?.value.digest !== image.digest;
      const earlier = isNew && existing ? await readEarlier(store, qualifiedName(image), options) : [];
      if (isNew && existing) requireReplaceable(existing.value, image, earlier, options?.allowsNewVersion === true);
      const sharedKey = imageKey(qualifiedName({ project: SHARED, name }));
      const mayShadow = existing === undefined && (options?.isForApply === true || options?.isStaged === true);
      const shared = mayShadow ? await readRecord(store, sharedKey, imageCodec, options) : undefined;
      const { stored, success, usage } =
        existing === undefined
          ? planFirstVersion(settled(image), shared?.value, options)
          : planImageWrite(settled(image), existing.value, earlier, options);
      // If the shared image were deleted in between, its content could be removed.
      const read = [unchanged(key, existing), ...(shared === undefined ? [] : [unchanged(sharedKey, shared)])];
      const transaction = once(stored, { compare: [...read, ...compare], success });
      return (options?.isEarly === true ? withoutQuotas(store) : withinQuota)(
        { project, title: `${kindOf(image)} ${name}`, usage, addsRecords: true },
        transaction,
        options,
      );
    });
    return { ...written, created: isNew && !written.repeated };
  }

  function createOnce(image: ImageManifest, what: string, requestDigest: string, options?: WriteOptions) {
    const { project, operationId, createTimeMs: timeMs } = image;
    const operation = { project, operationId, requestDigest, timeMs };
    return put({ what, operation, options }, async () => ({ image, compare: [] }));
  }

  return {
    createEarly: (archive) => putArchive(store, withoutQuotas(store), archive),
    create(image, options) {
      const { name, digest } = image;
      if (name === FILE_ARCHIVES) return putArchive(store, withinQuota, image, options);
      return createOnce(image, `import image ${name}`, digestRequest("import image", { name, digest }), options);
    },
    share({ project, name, ...request }, options) {
      const operation = { ...request, requestDigest: digestRequest("share image", { project, name }) };
      return put({ what: `share image ${name}`, operation, options }, async () => {
        const key = imageKey(qualifiedName({ project, name }));
        const own = await readRecord(store, key, imageCodec, options);
        if (own === undefined) throw imageNotFound(name, "name");
        refuseSharedArchives(own.value);
        // If it were deleted in between, its content could be removed.
        return { image: { ...own.value, project: SHARED }, compare: [unchanged(key, own)] };
      });
    },
    chooseVersion: (choice, options) =>
      settle(`choose a version of image ${choice.name}`, () => tryChoice(store, choice, options)),
    createTemplate: (template, request, options) =>
      createOnce(template, `create template ${template.name}`, digestTemplate(request), options),
    async createdTemplate(operationId, request, options) {
      const operation = { project: request.project, operationId, requestDigest: digestTemplate(request) };
      return (await findAnswer(store, operation, answerCodec, options))?.value;
    },
    get: (name, options) => readImageVersion(store, name, options),
    async list(options) {
      // In this order, a version that is replaced in between is in both lists, and not in none.
      const newest = await store.range(kindPrefix("images"), options);
      const earlier = await store.range(kindPrefix("image-versions"), options);
      return [...newest.entries, ...earlier.entries].map(imageCodec.decode);
    },
    users: (name, options) => readUsers(store, name, options),
    async deletions(options) {
      const { entries } = await store.range(kindPrefix("image-deletions"), options);
      return entries.flatMap(({ key }) => {
        const [name = "", digest = ""] = parseKey(key)?.parts ?? [];
        return name === "" ? [] : [{ ...splitQualifiedName(name), digest }];
      });
    },
    delete: (request, options) => deleteImage(store, request, options),
  };
}

/** It needs no record of its operation, because a repetition only stores the same again. That delays its collection. */
async function putArchive(store: KeyValueStore, gate: QuotaGate, archive: ImageManifest, options?: CallOptions) {
  const [name, { project, digest }] = [qualifiedName(archive), archive];
  const key = imageVersionKey(name, digest);
  const existing = await readRecord(store, key, imageCodec, options);
  const usage = existing === undefined ? usageOfImage(archive) : noUsage;
  const success = [putRecord(key, imageCodec, archive), deleteKey(imageDeletionKey(name, digest))];
  const growth = { project, title: "the mounted files", usage, addsRecords: true };
  const { revision } = await gate(growth, { compare: [], success }, options);
  return { answer: archive, created: true, repeated: false, revision };
}

/** An archive belongs to its project. */
function refuseSharedArchives({ name, guest }: ImageManifest): void {
  const mount = guest?.spec.files.find(({ archive }) => archive !== undefined);
  if (mount === undefined) return;
  throw new BlixardError("TEMPLATE_UNSUPPORTED", `other projects cannot read the files at ${mount.path} of ${name}`, {
    hint: "Put them into the image of the template.",
  });
}

export interface ReadOptions extends CallOptions {
  /** Selects an earlier version, if the image has it. Default: the newest. */
  readonly digest?: string | undefined;
}

/** Every version has the revision of the newest, so comparing that also shows that the image was not deleted. */
export async function readImageVersion(store: KeyValueStore, name: string, options?: ReadOptions) {
  if (splitQualifiedName(name).name === FILE_ARCHIVES)
    return readRecord(store, imageVersionKey(name, options?.digest || "none"), imageCodec, options);
  const newest = await readRecord(store, imageKey(name), imageCodec, options);
  if (newest === undefined || !options?.digest || options.digest === newest.value.digest) return newest;
  const earlier = await readRecord(store, imageVersionKey(name, options.digest), imageCodec, options);
  return { ...newest, value: (earlier ?? newest).value };
}

async function readEarlier(store: KeyValueStore, name: string, options?: CallOptions): Promise<ImageManifest[]> {
  return (await store.range(imageVersionPrefix(name), options)).entries.map((entry) => imageCodec.decode(entry).value);
}

const kindOf = ({ guest }: ImageManifest): string => (guest === undefined ? "image" : "template");

/** Only the imported record waits for an apply, and no copy of it. */
function settled({
  replacedDigest: _replacedDigest,
  isUnclaimed: _isUnclaimed,
  ...image
}: ImageManifest): ImageManifest {
  return image;
}

interface ImageWrite {
  readonly stored: ImageManifest;
  readonly success: readonly StoreOperation[];
  readonly usage: Usage;
}

function planImageWrite(
  image: ImageManifest,
  existing: ImageManifest,
  earlier: readonly ImageManifest[],
  { isForApply = false, isStaged = false }: WriteOptions = {},
): ImageWrite {
  const name = qualifiedName(image);
  const undeleted = deleteKey(imageDeletionKey(name, image.digest));
  if (existing.digest === image.digest) {
    // An apply compares the source, and would import it again for ever.
    const source = image.source ?? existing.source;
    const stored = {
      ...existing,
      ...(source && { source }),
      ...(existing.isUnclaimed && !isStaged && { isUnclaimed: undefined }),
    };
    const changed = hasSameContent(stored, existing) ? [] : [putRecord(imageKey(name), imageCodec, stored)];
    return { stored, success: [...changed, undeleted], usage: noUsage };
  }
  const diskBytes = usageOfImage(image, existing, ...earlier).diskBytes - usageOfImage(existing, ...earlier).diskBytes;
  const usage = { ...noUsage, diskBytes };
  if (isStaged) {
    const staged = { ...image, isUnclaimed: true };
    return {
      stored: staged,
      success: [putRecord(imageVersionKey(name, image.digest), imageCodec, staged), undeleted],
      usage,
    };
  }
  // The command of an earlier apply may have been killed after its import. Nothing has tried that version.
  const replacedDigest = existing.replacedDigest ?? existing.digest;
  // Only the apply that has created an image may prune it.
  const stored = { ...image, appliedFrom: existing.appliedFrom, ...(isForApply && { replacedDigest }) };
  const success = [...replaceVersion(existing, stored), undeleted];
  return { stored, success, usage };
}

/**
 * The project's first image with a name hides a shared one. The shared content becomes a version of it, so that the
 * apply can go back to it. Deleting the new image could not do that, because VMs use it until they have gone back.
 */
function planFirstVersion(
  image: ImageManifest,
  shared: ImageManifest | undefined,
  { isStaged = false }: WriteOptions = {},
): ImageWrite {
  const name = qualifiedName(image);
  const holder = create(ObjectReferenceSchema, { kind: kindOf(image), project: image.project, name: image.name });
  const uses = projectUseKeys(image).map((use) => putRecord(use, holderCodec, holder));
  const isHidden = shared !== undefined && shared.guest === undefined && shared.digest !== image.digest;
  const earlier = isHidden ? [{ ...shared, project: image.project, appliedFrom: image.appliedFrom }] : [];
  const stored = { ...image, ...(isStaged ? { isUnclaimed: true } : isHidden && { replacedDigest: shared.digest }) };
  const [named = stored, ...others] = isStaged
    ? [...earlier.map((version) => ({ ...version, isUnclaimed: true })), stored]
    : [stored, ...earlier];
  const success = [
    putRecord(imageKey(name), imageCodec, named),
    ...others.map((version) => putRecord(imageVersionKey(name, version.digest), imageCodec, version)),
    ...uses,
    ...[image, ...earlier].map(({ digest }) => deleteKey(imageDeletionKey(name, digest))),
  ];
  return { stored, success, usage: usageOfImage(image, ...earlier) };
}

function replaceVersion(present: ImageManifest, next: ImageManifest): readonly StoreOperation[] {
  const name = qualifiedName(present);
  const named = putRecord(imageKey(name), imageCodec, next);
  if (next.digest === present.digest) return [named];
  const kept = putRecord(imageVersionKey(name, present.digest), imageCodec, settled(present));
  return [named, kept, deleteKey(imageVersionKey(name, next.digest))];
}

async function tryChoice(store: KeyValueStore, choice: VersionChoice, options?: CallOptions) {
  const { from, to, operationId } = choice;
  const name = qualifiedName(choice);
  const present = await readRecord(store, imageKey(name), imageCodec, options);
  if (present?.value.digest !== from) return { value: undefined };
  const key = to === from ? imageKey(name) : imageVersionKey(name, to);
  const chosen = await readRecord(store, key, imageCodec, options);
  if (chosen === undefined) throw versionIsGone(choice.name);
  const { appliedFrom = present.value.appliedFrom, isUnclaimed } = choice;
  const next = { ...settled(chosen.value), appliedFrom, operationId, ...(isUnclaimed && { isUnclaimed }) };
  const compare = [unchanged(imageKey(name), present), unchanged(key, chosen)];
  const { succeeded } = await store.transact({ compare, success: replaceVersion(present.value, next) }, options);
  return succeeded ? { value: undefined } : undefined;
}

function versionIsGone(name: string): BlixardError {
  return new BlixardError("IMAGE_NOT_FOUND", `the earlier version of image ${name} has been deleted`, {
    hint: "Import it again, or apply the earlier file.",
  });
}

/** Plans the transaction that deletes an earlier version. @throws BlixardError STORE_* */
export async function planVersionDeletion(store: KeyValueStore, version: Versioned<ImageManifest>, timeMs: number) {
  const { value } = version;
  return {
    compare: [unchanged(imageVersionKey(qualifiedName(value), value.digest), version)],
    success: [...deleteVersion(value, timeMs), ...(await expiredDeletions(store, timeMs)).map(deleteKey)],
  };
}

function deleteVersion(version: ImageReference, timeMs: number): readonly StoreOperation[] {
  const [name, { digest }] = [qualifiedName(version), version];
  return [
    deleteKey(imageVersionKey(name, digest)),
    putRecord(imageDeletionKey(name, digest), imageDeletionCodec, { timeMs }),
  ];
}

function deleteImage(store: KeyValueStore, request: ImageRequest, options?: CallOptions) {
  const { timeMs } = request;
  const name = qualifiedName(request);
  const key = imageKey(name);
  const operation = { ...request, requestDigest: digestRequest("delete image", { name: request.name }) };
  const what = `delete image ${request.name}`;
  return settleOnce(store, { what, operation, codec: answerCodec, options }, async (once) => {
    const read = await readRecord(store, key, imageCodec, options);
    if (read === undefined) throw imageNotFound(request.name);
    const usedBy = await readUsers(store, name, { ...options, limit: USERS_IN_MESSAGE + 1 });
    if (usedBy.length > 0)
      throw imageInUse(request.name, await Promise.all(usedBy.map((id) => titleOfUser(store, name, id, options))));
    return store.transact(once(read.value, await planImageDeletion(store, read, timeMs, options)), options);
  });
}

/** Plans the transaction that deletes an image with all its versions. It fails if the image has a user. @throws BlixardError STORE_* */
export async function planImageDeletion(
  store: KeyValueStore,
  image: Versioned<ImageManifest>,
  timeMs: number,
  options?: CallOptions,
) {
  const name = qualifiedName(image.value);
  const earlier = await readEarlier(store, name, options);
  const compare: Compare[] = [unchanged(imageKey(name), image), { kind: "prefixEmpty", prefix: imageUserPrefix(name) }];
  return {
    compare,
    success: [
      deleteKey(imageKey(name)),
      ...projectUseKeys(image.value).map(deleteKey),
      putRecord(imageDeletionKey(name, image.value.digest), imageDeletionCodec, { timeMs }),
      ...earlier.flatMap((version) => deleteVersion(version, timeMs)),
      ...(await expiredDeletions(store, timeMs, options)).map(deleteKey),
    ],
  };
}

async function readUsers(store: KeyValueStore, name: string, options?: CallOptions & { readonly limit?: number }) {
  const { entries } = await store.range(imageUserPrefix(name), options);
  return entries.flatMap((entry) => parseKey(entry.key)?.parts[1] ?? []);
}

async function titleOfUser(store: KeyValueStore, image: string, id: string, options?: CallOptions): Promise<string> {
  const vm = (await readRecord(store, vmKey(id), vmIntentCodec, options))?.value;
  if (vm !== undefined) return `VM ${vm.isImageShared ? qualifiedName(vm) : vm.name}`;
  return (await readRecord(store, imageUserKey(image, id), imageUserCodec, options))?.value.object ?? `VM ${id}`;
}

/** Keys of old deletions that every node must know by now. */
async function expiredDeletions(store: KeyValueStore, nowMs: number, options?: CallOptions): Promise<string[]> {
  const { entries } = await store.range(kindPrefix("image-deletions"), options);
  return entries
    .filter((entry) => imageDeletionCodec.decode(entry).value.timeMs < nowMs - DELETION_RETENTION_MS)
    .slice(0, EXPIRED_PER_DELETION)
    .map(({ key }) => key);
}

/** The keys that keep its project from being deleted. The transaction compares the project in `QuotaGate`. */
function projectUseKeys({ project, name }: ImageManifest): readonly string[] {
  return project === SHARED ? [] : linkKeys(`image:${name}`, { uses: [useOfProject(project)], claims: [] });
}

function digestTemplate({ name, vm }: TemplateRequest): string {
  return digestRequest("create template", { name, vm });
}

/** A stored response leaves out checksums, which could fill a transaction, and user data, which may be secret. */
function withoutChunks({ guest, ...image }: ImageManifest): ImageManifest {
  const files = image.files.map((file) => ({ ...file, chunkSha256: [] }));
  return { ...image, files, ...(guest && { guest: { ...guest, spec: withoutSecrets(guest.spec) } }) };
}

function requireReplaceable(
  existing: ImageManifest,
  wanted: ImageManifest,
  earlier: readonly ImageManifest[],
  allowsNewVersion: boolean,
): void {
  const what = existing.project === SHARED ? "a shared image" : "an image";
  const refuse = (hint: string): BlixardError =>
    new BlixardError("IMAGE_NAME_TAKEN", `${what} named ${existing.name} with other content already exists`, {
      field: "name",
      hint,
    });
  // A VM cannot get another template later.
  if (!allowsNewVersion || existing.guest !== undefined || wanted.guest !== undefined) {
    throw refuse("Choose another name, or delete the image first.");
  }
  if (earlier.filter(({ digest }) => digest !== wanted.digest).length >= MAXIMUM_EARLIER_VERSIONS) {
    throw refuse(
      `It keeps at most ${MAXIMUM_EARLIER_VERSIONS} earlier versions. Update the VMs that have old ones, or empty the trash, and wait a minute.`,
    );
  }
}

function imageInUse(name: string, users: readonly string[]): BlixardError {
  const shown = users.slice(0, USERS_IN_MESSAGE).join(", ");
  const more = users.length > USERS_IN_MESSAGE ? " and others" : "";
  return new BlixardError("IMAGE_IN_USE", `image ${name} is used by ${shown}${more}`, {
    hint: "They cannot start without it, so it stays for as long as they exist. `blixard image list` shows them all.",
  });
}
