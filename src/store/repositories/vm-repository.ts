/** Writes the intents of VMs, once for each operation ID. The leader removes them (`placement-write.ts`). */
import { createHash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { imageCandidates, type ImageManifest, imageOfVm, imagesOf } from "#model/image/image.ts";
import { newIntent, type NewVm } from "#model/image/vm-from-image.ts";
import { vmNotFound } from "#model/not-found.ts";
import type { VmPlacement } from "#model/vm/vm-placement.ts";
import type { Vm, VmIntent, VmOperation } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { imageKey, imageUserKey, placementKey, vmKey, vmNameKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore, TransactionResult } from "../kv/key-value-store.ts";
import { digestRequest, type OncePart, operationIdReused, settleOnce } from "../writes/operations.ts";
import { imageCodec } from "../records/image-codec.ts";
import { vmAnswerCodec } from "../records/operation-codec.ts";
import type { Versioned } from "../records/record-codec.ts";
import { imageUserCodec, vmIntentCodec, vmNameCodec } from "../records/vm-codec.ts";
import { changeSettings, type IntentOperation, planIntentChange, type UpdatedSettings } from "#model/vm/vm-intent.ts";
import { DEFAULT_PROJECT, inProject, qualifiedName } from "#model/project.ts";
import { plainVmWriter, type VmWriter } from "../writes/vm-writer.ts";
import { absent, deleteKey, putRecord, readRecord, unchanged } from "../writes/transaction-parts.ts";

export interface CreateVm extends NewVm {
  /** Result of `digestRequest`. Distinguishes a retry from another request with the same operation ID. */
  readonly requestDigest: string;
}

export interface VmWritten {
  readonly vm: Versioned<VmIntent>;
  /** The VM in the response. A repeated request gets the first response. */
  readonly answer: Vm;
  /** False if nothing changed, or if the request was repeated. */
  readonly changed: boolean;
  readonly revision: bigint;
}

export interface CreateVmOptions extends CallOptions {
  /** The image, if the caller knows it without reading the store. */
  readonly knownImage?: Versioned<ImageManifest> | undefined;
  /** May throw to refuse the VM. A repeated request still gets the first response. */
  readonly admit?: () => void;
}

export interface ChangeIntentOptions extends CallOptions {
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
  create(request: CreateVm, options?: CreateVmOptions): Promise<VmWritten>;
  get(vmId: string, options?: CallOptions): Promise<Versioned<VmIntent> | undefined>;
  getByName(qualifiedName: string, options?: CallOptions): Promise<Versioned<VmIntent> | undefined>;
  /**
   * `reference`: ID or name of the VM.
   * @throws BlixardError VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_*
   */
  changeIntent(reference: string, operation: IntentOperation, options?: ChangeIntentOptions): Promise<VmWritten>;
  updateSettings(
    reference: string,
    update: UpdateSettings,
    options?: Omit<ChangeIntentOptions, "admit">,
  ): Promise<VmWritten>;
}

/** A UUID (version 8) derived from the operation ID. */
export function vmIdOf(operationId: string, project = DEFAULT_PROJECT): string {
  const hex = createHash("sha256")
    .update(`blixard vm ${qualifiedName({ project, name: operationId })}`)
    .digest("hex");
  const variant = ((Number.parseInt(hex.slice(16, 17), 16) & 0x3) | 0x8).toString(16);
  return [
    hex.slice(0, 8),
    hex.slice(8, 12),
    `8${hex.slice(13, 16)}`,
    `${variant}${hex.slice(17, 20)}`,
    hex.slice(20, 32),
  ].join("-");
}

export function createVmRepository(store: KeyValueStore, writeVm = plainVmWriter(store)): VmRepository {
  function changeVm(
    reference: string,
    operation: VmOperation,
    change: PlannedChange,
    options: ChangeIntentOptions,
  ): Promise<VmWritten> {
    return settleOnce(store, options, {
      what: `${operation.kind} VM ${reference}`,
      operation: { ...operation, project: options.project ?? DEFAULT_PROJECT, requestDigest: change.requestDigest },
      codec: vmAnswerCodec,
      attempt: async (once) => tryChange(writeVm, await requireVm(store, reference, options), change, once, options),
      repeat(answer, revision) {
        const { id, name } = answer.intent;
        if (reference === id || reference === name) return answeredBefore(answer, revision);
        throw operationIdReused(operation.operationId, `${operation.kind} VM ${name}`);
      },
    });
  }

  return {
    create(request, options) {
      // Only the first attempt uses it, because it may be out of date.
      let image = options?.knownImage;
      return settleOnce(store, options, {
        what: `create VM ${request.name}`,
        operation: request,
        codec: vmAnswerCodec,
        async attempt(once) {
          options?.admit?.();
          const known = image ?? (await readImage(store, request, options));
          image = undefined;
          return tryCreate(writeVm, request, once, known, options);
        },
        repeat: answeredBefore,
      });
    },
    get: (vmId, options) => readVm(store, vmId, options),
    getByName: (name, options) => readVmByName(store, name, options),
    changeIntent(reference, operation, options = {}) {
      const requestDigest = digestRequest(operation.kind, { force: operation.force, purge: operation.purge });
      const plan = (current: VmIntent): VmIntent => planIntentChange(current, operation);
      return changeVm(reference, operation, { requestDigest, plan }, options);
    },
    updateSettings(reference, { operation, plan: planSettings, ...update }, options = {}) {
      const plan = (current: VmIntent): VmIntent => changeSettings(current, planSettings(current), operation);
      return changeVm(reference, operation, { ...update, plan }, options);
    },
  };
}

async function readVm(store: KeyValueStore, vmId: string, options?: CallOptions) {
  const vm = await readRecord(store, vmKey(vmId), vmIntentCodec, options);
  return vm?.value.isDeletionComplete === true ? undefined : vm;
}

async function readVmByName(store: KeyValueStore, name: string, options?: CallOptions) {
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

async function readImage(store: KeyValueStore, { project, spec }: CreateVm, options?: CallOptions) {
  const [own, shared] = imageCandidates({ project, name: spec.image });
  return (
    (await readRecord(store, imageKey(own), imageCodec, options)) ??
    readRecord(store, imageKey(shared), imageCodec, options)
  );
}

async function tryCreate(
  writeVm: VmWriter,
  request: CreateVm,
  once: OncePart<Vm>,
  image: Versioned<ImageManifest> | undefined,
  options?: CallOptions,
): Promise<VmWritten | undefined> {
  const vmId = vmIdOf(request.operationId, request.project);
  const next = newIntent(vmId, request, image?.value);
  const answerOf = (intent: VmIntent): Vm => joinVm(intent, undefined, undefined);
  const nameKey = vmNameKey(qualifiedName(next));
  const imageName = imageOfVm(next);
  const result = await writeVm(
    { before: undefined, next },
    (intent) => ({
      compare: [
        once.compare,
        absent(vmKey(vmId)),
        absent(nameKey),
        { kind: "modRevision", key: imageKey(imageName), equals: image?.modRevision ?? -1n },
      ],
      success: [
        putRecord(vmKey(vmId), vmIntentCodec, intent),
        putRecord(nameKey, vmNameCodec, { vmId }),
        putRecord(imageUserKey(imageName, vmId), imageUserCodec, { vmId }),
        once.record(answerOf(intent)),
      ],
      failure: [
        { kind: "get", key: vmKey(vmId) },
        { kind: "get", key: nameKey },
        ...imageCandidates({ ...request, name: request.spec.image }).map(
          (name) => ({ kind: "get", key: imageKey(name) }) as const,
        ),
      ],
    }),
    options,
  );
  if (!result.succeeded) {
    explainFailedCreate(request, result);
    return undefined;
  }
  const { revision, intent } = result;
  return { vm: { value: intent, modRevision: revision }, answer: answerOf(intent), changed: true, revision };
}

async function tryChange(
  writeVm: VmWriter,
  current: Versioned<VmIntent>,
  { plan, placementOf, imageOf }: PlannedChange,
  once: OncePart<Vm>,
  options: ChangeIntentOptions,
): Promise<VmWritten | undefined> {
  const planned = plan(current.value);
  const changed = planned !== current.value;
  const next = changed ? (options.admit?.(current.value, planned) ?? planned) : planned;
  const images = changeImageUse(current.value, next, imageOf);
  let answer = joinVm(next, undefined, undefined);
  const key = vmKey(next.id);
  const placed = placementOf === undefined ? [] : [unchanged(placementKey(next.id), placementOf(next.id))];
  const result = await writeVm(
    { before: current.value, next },
    (intent) => {
      answer = options.view?.(intent) ?? { ...answer, intent };
      return {
        compare: [once.compare, unchanged(key, current), ...placed, ...images.compare],
        success: [...(changed ? [putRecord(key, vmIntentCodec, intent)] : []), ...images.success, once.record(answer)],
      };
    },
    options,
  );
  if (!result.succeeded) return undefined;
  const { revision } = result;
  const vm = changed ? { value: result.intent, modRevision: revision } : current;
  return { vm, answer, changed, revision };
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

function answeredBefore(answer: Vm, revision: bigint): VmWritten {
  return { vm: { value: answer.intent, modRevision: revision }, answer, changed: false, revision };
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
    throw new BlixardError(
      "IMAGE_NOT_FOUND",
      `there is no image named ${request.spec.image}${inProject(request.project)}`,
      {
        field: "spec.image",
        hint: `\`blixard image list\` shows all images, \`blixard image catalog\` those that you can import by name. To use a container image: \`blixard image import ${request.spec.image} docker://${request.spec.image}\`.`,
      },
    );
  }
}
