/** Writes the intents of VMs, once for each operation ID. The leader removes them (`placement-write.ts`). */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { versionNotFound } from "#model/image/file-archives.ts";
import {
  allImagesOfVm,
  FILE_ARCHIVES,
  furtherImagesOf,
  imageCandidates,
  type ImageManifest,
  imageOfVm,
  imagesOf,
  versionKey,
} from "#model/image/image.ts";
import { newIntent, type NewVm } from "#model/image/vm-from-image.ts";
import { vmNotFound } from "#model/not-found.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent, VmOperation } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { imageKey, imageUserKey, imageVersionKey, placementKey, vmKey, vmNameKey } from "../kv/keys.ts";
import type {
  CallOptions,
  Compare,
  KeyValueStore,
  StoreOperation,
  Transaction,
  TransactionResult,
} from "../kv/key-value-store.ts";
import { imageUserCodec, vmAnswerCodec, vmIntentCodec, vmNameCodec } from "../records/codecs.ts";
import {
  type Answered,
  digestRequest,
  type Once,
  type OnceRequest,
  operationIdReused,
  settleOnce,
} from "../writes/operations.ts";
import { readImageVersion } from "./image-repository.ts";
import type { Versioned } from "../records/record-codec.ts";
import {
  changeSettings,
  heldSettings,
  type IntentOperation,
  planIntentChange,
  type UpdatedSettings,
} from "#model/vm/vm-intent.ts";
import { DEFAULT_PROJECT, inProject, qualifiedName, splitQualifiedName } from "#model/project.ts";
import type { VmWriteOptions, VmWriter } from "../writes/vm-writer.ts";
import { absent, deleteKey, getKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface CreateVm extends NewVm {
  /** Selects a version of the image. Default: the newest. */
  readonly imageDigest?: string | undefined;
  /** The image is looked for there first. Default: the VM's project. */
  readonly imageProject?: string;
  /** Result of `digestRequest`. Distinguishes a retry from another request with the same operation ID. */
  readonly requestDigest: string;
}

export interface CreateVmOptions extends VmWriteOptions {
  /** The image, if the caller knows it without reading the store. */
  readonly knownImage?: Versioned<ImageManifest> | undefined;
  /** May throw to refuse the VM. A repeated request still gets the first response. */
  readonly admit?: () => void;
}

export interface ChangeIntentOptions extends VmWriteOptions {
  /** The VM is looked for only there. Default: the default project. */
  readonly project?: string | undefined;
  /** Returns the intent to store, or throws to refuse the change. A repeated request still gets the first response. */
  readonly admit?: (current: VmIntent, next: VmIntent) => VmIntent;
  /** ID of the VM, if the caller knows it without reading the store. */
  readonly knownId?: () => string | undefined;
  /** Converts an intent to the caller's view of the VM. Default: only the intent. */
  readonly view?: (intent: VmIntent) => Vm;
}

export interface UpdateSettings {
  readonly operation: VmOperation;
  readonly requestDigest: string;
  /** The new settings. May throw to refuse the change. */
  readonly plan: (current: VmIntent) => UpdatedSettings;
  /** The placement that `plan` has seen. It must still be the same. */
  readonly placementOf: (vmId: string) => Versioned<VmPlacement> | undefined;
  /** An image that the VM begins to use must also still be as `plan` has seen it. */
  readonly imageOf: (qualifiedName: string) => Versioned<ImageManifest> | undefined;
}

interface PlannedChange extends Partial<Pick<UpdateSettings, "placementOf" | "imageOf">> {
  readonly requestDigest: string;
  readonly plan: (current: VmIntent) => VmIntent;
}

export interface VmRepository {
  /** @throws BlixardError VM_NAME_TAKEN, OPERATION_ID_REUSED, IMAGE_NOT_FOUND, QUOTA_EXCEEDED, STORE_* */
  create(request: CreateVm, options?: CreateVmOptions): Promise<Answered<Vm>>;
  /**
   * `reference`: ID or name of the VM.
   * @throws BlixardError VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_*
   */
  changeIntent(reference: string, operation: IntentOperation, options?: ChangeIntentOptions): Promise<Answered<Vm>>;
  updateSettings(
    reference: string,
    update: UpdateSettings,
    options?: Omit<ChangeIntentOptions, "admit">,
  ): Promise<Answered<Vm>>;
  /** Stores a decision of the leader, unless the VM has changed. `next` must need no image that the VM does not hold. */
  replace(stored: Versioned<VmIntent>, next: VmIntent, options?: CallOptions): Promise<TransactionResult>;
}

/** The job that tests a backup creates its VM in this step. No caller can give an operation such an ID. */
export const TEST_VM_STEP = "test-vm";
const UUID_VERSIONS = { ordinary: "8", test: "5" } as const;

/**
 * The ID says so, because it is all that is left when the store has forgotten the test. A mark in a node's report would
 * let that node have any orphan deleted.
 */
export function isTestVmId(vmId: string): boolean {
  return vmId.split("-")[2]?.startsWith(UUID_VERSIONS.test) === true;
}

/** A UUID derived from the operation ID. */
export function vmIdOf(operationId: string, project = DEFAULT_PROJECT): string {
  const hex = createHash("sha256")
    .update(`blixard vm ${qualifiedName({ project, name: operationId })}`)
    .digest("hex");
  const variant = ((Number.parseInt(hex.slice(16, 17), 16) & 0x3) | 0x8).toString(16);
  const version = operationId.endsWith(`+${TEST_VM_STEP}`) ? UUID_VERSIONS.test : UUID_VERSIONS.ordinary;
  return [
    hex.slice(0, 8),
    hex.slice(8, 12),
    `${version}${hex.slice(13, 16)}`,
    `${variant}${hex.slice(17, 20)}`,
    hex.slice(20, 32),
  ].join("-");
}

export function createVmRepository(store: KeyValueStore, writeVm: VmWriter): VmRepository {
  function changeVm(reference: string, asked: VmOperation, change: PlannedChange, options: ChangeIntentOptions) {
    const { requestDigest, plan, placementOf, imageOf } = change;
    const operation = { ...asked, project: options.project ?? DEFAULT_PROJECT, requestDigest };
    return changeVmOnce(store, { verb: asked.kind, reference, operation, options }, async (once) => {
      const current = await requireVm(store, reference, options);
      const planned = plan(current.value);
      const next = planned === current.value ? planned : (options.admit?.(current.value, planned) ?? planned);
      const isChanged = next !== current.value;
      const images = changeImageUse(current.value, next, imageOf);
      const further = await requireFurtherImages(store, current.value, next, options);
      const key = vmKey(next.id);
      const placed = placementOf === undefined ? [] : [unchanged(placementKey(next.id), placementOf(next.id))];
      const transactionOf = (intent: VmIntent): Transaction =>
        once(options.view?.(intent) ?? joinVm(intent, undefined, undefined), {
          compare: [unchanged(key, current), ...placed, ...images.compare, ...further],
          success: [...(isChanged ? [putRecord(key, vmIntentCodec, intent)] : []), ...images.success],
        });
      return writeVm({ before: current.value, next }, transactionOf, options);
    });
  }

  return {
    create(request, options) {
      const what = `create VM ${request.name}`;
      // Only the first attempt uses it, because it may be out of date.
      let knownImage = options?.knownImage;
      return settleOnce(store, { what, operation: request, codec: vmAnswerCodec, options }, async (once) => {
        options?.admit?.();
        const image = knownImage ?? (await readImage(store, request, options));
        knownImage = undefined;
        const next = newIntent(vmIdOf(request.operationId, request.project), request, image?.value);
        const further = await requireFurtherImages(store, undefined, next, options);
        const transactionOf = (vm: VmIntent) => once(joinVm(vm, undefined, undefined), toCreation(vm, image, further));
        const result = await writeVm({ before: undefined, next }, transactionOf, options);
        if (!result.succeeded) explainFailedCreate(request, result);
        return result;
      });
    },
    changeIntent(reference, operation, options = {}) {
      const { force, purge, scope } = operation;
      const requestDigest = digestRequest(operation.kind, { force, purge, ...(scope !== undefined && { scope }) });
      const plan = (current: VmIntent): VmIntent => planIntentChange(current, operation);
      return changeVm(reference, operation, { requestDigest, plan }, options);
    },
    updateSettings(reference, { operation, plan: planSettings, ...update }, options = {}) {
      const plan = (current: VmIntent): VmIntent => changeSettings(current, planSettings(current), operation);
      return changeVm(reference, operation, { ...update, plan }, options);
    },
    replace(stored, next, options) {
      const key = vmKey(next.id);
      const { success } = changeImageUse(stored.value, next, undefined);
      const transactionOf = (intent: VmIntent): Transaction => ({
        compare: [unchanged(key, stored)],
        success: [putRecord(key, vmIntentCodec, intent), ...success],
      });
      return writeVm({ before: stored.value, next }, transactionOf, options);
    },
  };
}

/** A repeated request may name the VM by its name or by its ID, so the digest contains neither. */
export async function changeVmOnce(
  store: KeyValueStore,
  request: Pick<OnceRequest<Vm>, "operation" | "options"> & { readonly verb: string; readonly reference: string },
  attempt: (once: Once<Vm>) => Promise<TransactionResult>,
): Promise<Answered<Vm>> {
  const { verb, reference, operation } = request;
  const what = `${verb} VM ${reference}`;
  const result = await settleOnce(store, { ...request, what, codec: vmAnswerCodec }, attempt);
  const { id, name } = result.answer.intent;
  if (!result.repeated || reference === id || reference === name) return result;
  throw operationIdReused(operation.operationId, `${verb} VM ${name}`);
}

export async function readVm(store: KeyValueStore, vmId: string, options?: CallOptions) {
  const vm = await readRecord(store, vmKey(vmId), vmIntentCodec, options);
  return vm?.value.isDeletionComplete === true ? undefined : vm;
}

export async function readVmByName(store: KeyValueStore, name: string, options?: CallOptions) {
  const named = await readRecord(store, vmNameKey(name), vmNameCodec, options);
  return named && readVm(store, named.value.vmId, options);
}

async function requireVm(store: KeyValueStore, reference: string, options: ChangeIntentOptions) {
  const { project = DEFAULT_PROJECT } = options;
  const byId = await readVm(store, options.knownId?.() ?? reference, options);
  if (byId?.value.project === project) return byId;
  const found = await readVmByName(store, qualifiedName({ project, name: reference }), options);
  if (found === undefined) throw vmNotFound(reference, project);
  return found;
}

async function readImage(
  store: KeyValueStore,
  { project, imageProject = project, spec, imageDigest: digest }: CreateVm,
  options?: CallOptions,
) {
  const [own, shared] = imageCandidates({ project: imageProject, name: spec.image });
  return (
    (await readImageVersion(store, own, { ...options, digest })) ??
    readImageVersion(store, shared, { ...options, digest })
  );
}

/**
 * Returns the comparisons which show that the images of new programs and the archives of new files still exist.
 * @throws BlixardError IMAGE_NOT_FOUND
 */
async function requireFurtherImages(
  store: KeyValueStore,
  before: VmIntent | undefined,
  next: VmIntent,
  options: CallOptions | undefined,
): Promise<readonly Compare[]> {
  const versionsOf = (intent: VmIntent) =>
    heldSettings(intent).flatMap(({ spec }) => furtherImagesOf(intent.project, spec));
  const added = new Map(versionsOf(next).map((version) => [versionKey(version.name, version.digest), version]));
  for (const { name, digest } of before ? versionsOf(before) : []) added.delete(versionKey(name, digest));
  return Array.fromAsync(added.values(), async ({ name, digest }) => {
    const image = await readImageVersion(store, name, { ...options, digest });
    const plainName = splitQualifiedName(name).name;
    const isArchive = plainName === FILE_ARCHIVES;
    if (image?.value.digest !== digest) throw versionNotFound(plainName, "spec.programs");
    return unchanged(isArchive ? imageVersionKey(name, digest) : imageKey(name), image);
  });
}

function toCreation(
  intent: VmIntent,
  image: Versioned<ImageManifest> | undefined,
  further: readonly Compare[],
): Transaction {
  const keys = [vmKey(intent.id), vmNameKey(qualifiedName(intent))];
  const images = imageCandidates({ project: intent.project, name: intent.spec.image });
  return {
    compare: [...keys.map(absent), unchanged(imageKey(imageOfVm(intent)), image ?? { modRevision: -1n }), ...further],
    success: putNewVm(intent),
    failure: [...keys, ...images.map(imageKey)].map(getKey),
  };
}

/** The VM takes its name, and begins to use its image. */
export function putNewVm(intent: VmIntent): readonly StoreOperation[] {
  const { id: vmId } = intent;
  return [
    putRecord(vmKey(vmId), vmIntentCodec, intent),
    putRecord(vmNameKey(qualifiedName(intent)), vmNameCodec, { vmId }),
    ...Array.from(new Set(allImagesOfVm(intent).map(({ name }) => name)), (name) =>
      putRecord(imageUserKey(name, vmId), imageUserCodec, { vmId }),
    ),
  ];
}

/** The parts of a transaction that keep the images of a VM from being deleted, and release those that it has left. */
function changeImageUse(current: VmIntent, next: VmIntent, imageOf: PlannedChange["imageOf"]) {
  const before = imagesOf(current);
  const after = imagesOf(next);
  const added = [...after.difference(before)];
  return {
    compare: added.map((name) => unchanged(imageKey(name), imageOf?.(name))),
    success: [
      ...added.map((name) => putRecord(imageUserKey(name, next.id), imageUserCodec, { vmId: next.id })),
      ...[...before.difference(after)].map((name) => deleteKey(imageUserKey(name, next.id))),
    ],
  };
}

/** Throws the reason why the VM cannot be created. Returns if the image changed in between; then retry. */
function explainFailedCreate(request: CreateVm, { gets }: TransactionResult): void {
  const [vmEntry, nameEntry, ownImage, sharedImage] = gets;
  // The operation's record is so old that it was deleted.
  if (vmEntry !== undefined) {
    throw operationIdReused(request.operationId, `create VM ${vmIntentCodec.decode(vmEntry).value.name}`);
  }
  if (nameEntry !== undefined) {
    throw new BlixardError("VM_NAME_TAKEN", `a VM named ${request.name} already exists${inProject(request.project)}`, {
      field: "name",
      hint: `Choose another name. \`blixard vm get ${request.name}\` shows the existing VM, and \`blixard vm update\` changes its settings.`,
    });
  }
  if (ownImage === undefined && sharedImage === undefined) {
    const { image } = request.spec;
    throw new BlixardError("IMAGE_NOT_FOUND", `there is no image named ${image}${inProject(request.project)}`, {
      field: "spec.image",
      hint: `\`blixard image list\` shows all images, \`blixard image catalog\` those that you can import by name. To use a container image: \`blixard image import ${image} docker://${image}\`.`,
    });
  }
}
