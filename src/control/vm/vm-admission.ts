/**
 * Accepts requests that change VMs: validates the request, stores the desired state, and returns the current VM.
 * Reconciliation does the rest.
 *
 *   request ─► parse ─► legal in this state? ─► one transaction ─► the VM, read back from the cache
 */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { parseImageName, parseVmName, parseVmReference } from "#model/names.ts";
import { refuseLostSettings } from "#model/secret/lost-settings.ts";
import { imageNotFound, templateNotFound } from "#model/not-found.ts";
import { imageNameOf, type NewVmSpecInput, parseNewVmSpec, type RestoredRoot } from "#model/image/vm-from-image.ts";
import type { VmChanges } from "#model/vm/vm-update.ts";
import { wantedSettings } from "#model/vm/vm-intent.ts";
import type { Vm, VmIntent, VmOperation, VmOperationKind } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { imageCandidates, imageOfVm } from "#model/image/image.ts";
import { type ProjectObject, projectOrDefault, qualifiedName, SHARED } from "#model/project.ts";
import { type ImageVersions, findImageVersion } from "#model/image/image-versions.ts";
import type { ImageRepository, ReadOptions } from "#store/repositories/image-repository.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { type ChangeIntentOptions, vmIdOf, type VmRepository } from "#store/repositories/vm-repository.ts";
import type { ActiveSpan } from "#telemetry/port.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type Answered, operationIdReused } from "#store/writes/operations.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import { requireSamePolicies } from "./keep-policies.ts";
import type { Request } from "../request.ts";
import {
  type ChangeKind,
  checkOperation,
  refuseIfOwned,
  refuseWhileRestored,
  stateConflict,
} from "./operation-legality.ts";
import { releaseAfter, releaseBeforeWait } from "./plan-vm-release.ts";
import { planStart, requireRoomInOuterVm, type RestartScope } from "./plan-program-restart.ts";
import { mergeVmChanges, planVmUpdate } from "./plan-vm-update.ts";
import { checkUserData } from "./user-data.ts";
import type { SecretVersions } from "#model/secret/vm-secrets.ts";
import { secretIdsOf, withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { pinPrograms } from "#model/image/program-images.ts";
import { parseProgramNames, parseVmPrograms } from "#model/vm/vm-programs.ts";

export interface CreateVmInput
  extends
    Request,
    NewVmSpecInput,
    Pick<VmIntent, "appliedFrom" | "valueSources" | "restoreJobId" | "owner">,
    RestoredRoot {
  readonly name: string;
  readonly stopped?: boolean | undefined;
  /** Takes the shared image, even if the project has one with the same name. Default false. */
  readonly isImageShared?: boolean | undefined;
  /** Takes this version of the image. Default: the newest. */
  readonly imageDigest?: string | undefined;
  /** The VM gets these values of its secrets. Default: the newest. */
  readonly secretVersions?: SecretVersions | undefined;
}

export interface ChangeVmInput extends Request, RestartScope {
  /** This is the VM's name or ID. */
  readonly vm: string;
  /** A stop, restart or deletion skips the graceful shutdown. */
  readonly force?: boolean | undefined;
  /** A deletion skips the trash. */
  readonly purge?: boolean | undefined;
  /** A resume is refused unless the VM is suspended. */
  readonly fromDisk?: boolean | undefined;
  /** After this stop, the VM gets other settings and starts. It returns to the present ones if those fail. */
  readonly beginsRelease?: boolean;
  /** Checks the stored VM. If it returns false, the request fails with VM_STATE_CONFLICT. */
  readonly onlyIf?: (current: VmIntent) => boolean;
}

export interface UpdateVmInput extends Request, VmChanges, Pick<VmIntent, "appliedFrom" | "valueSources"> {
  /** This is the VM's name or ID. */
  readonly vm: string;
  /** Accepts that the content of a persistent root disk is lost. Default false. */
  readonly replaceRootDisk?: boolean | undefined;
  /** The spec is complete, as for a new VM: absent fields get their defaults. Default false. */
  readonly isWhole?: boolean | undefined;
  /** Takes this version of the image. Default: the newest if the spec names the image, and otherwise the VM's own. */
  readonly imageDigest?: string | undefined;
}

export interface VmAdmission {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NAME_TAKEN, IMAGE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  createVm(input: CreateVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  changeVm(kind: ChangeKind, input: ChangeVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError as `changeVm` */
  updateVm(input: UpdateVmInput, signal?: AbortSignal): Promise<Vm>;
}

export interface VmAdmissionOptions extends AdmissionOptions {
  readonly vms: VmRepository;
  readonly images: Pick<ImageRepository, "get">;
  /** Its requests come from the groups or jobs that own the VMs. Default false. */
  readonly isForOwner?: boolean;
}

export function createVmAdmission(options: VmAdmissionOptions): VmAdmission {
  return {
    createVm: (input, signal) => createVm(options, input, signal),
    changeVm: (kind, input, signal) => changeVm(options, kind, input, signal),
    updateVm: (input, signal) => updateVm(options, input, signal),
  };
}

/** The cache may not contain an image that was registered just now. */
async function findImage({ cache, images }: VmAdmissionOptions, image: ProjectObject, options: ReadOptions) {
  const [own, shared] = imageCandidates(image);
  const cached = lookUpImage(cache.snapshot(), image);
  if (cached !== undefined && (!options.digest || options.digest === cached.value.digest)) return cached;
  return (await images.get(own, options)) ?? images.get(shared, options);
}

/** Returns the images of the cache, with those of the programs that it does not contain yet. */
async function withProgramImages(
  options: VmAdmissionOptions,
  project: string,
  { programs }: { readonly programs?: unknown },
  signal: AbortSignal | undefined,
): Promise<ImageVersions> {
  const { images, earlierImages } = options.cache.snapshot();
  const names = parseVmPrograms(programs, "spec.programs").flatMap(({ image }) => image || []);
  const found = await Promise.all(names.map((name) => findImage(options, { project, name }, { signal })));
  const added = found.flatMap((image) => (image ? [[qualifiedName(image.value), image] as const] : []));
  return { images: added.length === 0 ? images : new Map([...images, ...added]), earlierImages };
}

async function createVm(options: VmAdmissionOptions, input: CreateVmInput, signal?: AbortSignal): Promise<Vm> {
  const { vms, cache } = options;
  const name = parseVmName(input.name);
  const project = projectOrDefault(input.project);
  const imageProject = input.isImageShared === true ? SHARED : project;
  const image = await findImage(
    options,
    { project: imageProject, name: imageNameOf(input) },
    { signal, digest: input.imageDigest },
  );
  const given = parseNewVmSpec(input, image?.value);
  const spec = pinPrograms(await withProgramImages(options, project, given, signal), project, given);
  checkUserData(spec.userData);
  requireHostAccess({ principal: input.principal, view: cache.snapshot() }, spec);
  const desiredState = input.stopped === true ? "stopped" : "running";
  const { appliedFrom, valueSources, restoreJobId, owner, reservedAddresses } = input;
  return admit(options, input, signal, {
    action: "create VM",
    content: contentOfCreate(input),
    span: vmAdmit,
    attributes: ({ operationId }) => ({
      "blixard.vm.id": vmIdOf(operationId, project),
      "blixard.vm.name": name,
      "blixard.vm.operation": "create" as const,
      "blixard.vm.vcpu_count": spec.vcpus,
      "blixard.vm.memory_size": spec.memoryBytes,
      "blixard.image.name": spec.image,
    }),
    async write(operation, span) {
      const vm = {
        ...operation,
        name,
        spec,
        desiredState,
        appliedFrom,
        valueSources,
        restoreJobId,
        owner,
        root: input.root,
      } as const;
      const check = (): void => {
        refuseIdWithBackups(cache.snapshot(), operation);
        if (spec.runsIn !== "") requireRoomInOuterVm(cache.snapshot(), project, spec);
      };
      try {
        return describe(
          span,
          await vms.create(
            { ...vm, imageProject, imageDigest: input.imageDigest, secretVersions: input.secretVersions },
            { signal, knownImage: image, admit: check, reservedAddresses },
          ),
        );
      } catch (error) {
        const isMissing = error instanceof BlixardError && error.code === "IMAGE_NOT_FOUND";
        throw isMissing && spec.image === input.template ? templateNotFound(spec.image, "template") : error;
      }
    },
  });
}

async function changeVm(
  options: VmAdmissionOptions,
  kind: ChangeKind,
  input: ChangeVmInput,
  signal?: AbortSignal,
): Promise<Vm> {
  const { vms, cache } = options;
  const programs = parseProgramNames(input.programs, "programs");
  const { onlyChanged } = input;
  // The VM itself goes on running, and its node has to restart something in it.
  const storedKind = programs.length > 0 ? "restart" : kind;
  const accept = (current: VmIntent, next: VmIntent): VmIntent => {
    const vm = viewOf(cache.snapshot(), withNewestSecrets(cache.snapshot(), current));
    if (input.onlyIf?.(current) === false)
      throw new BlixardError("VM_STATE_CONFLICT", `VM ${current.name} has changed`);
    if (options.isForOwner !== true) refuseIfOwned(kind, current);
    checkOperation(kind, vm, input.fromDisk);
    if (kind === "delete" && next !== current) {
      const project = cache.snapshot().object(projectKind, current.project, current.project);
      const trashSecretIds = secretIdsOf(cache.snapshot(), current);
      return { ...next, release: undefined, trashProjectId: project?.metadata.id, trashSecretIds };
    }
    const started = planStart(cache.snapshot(), kind, { programs, onlyChanged }, vm, next);
    if (started === vm.intent) return current;
    // The guest that runs would end, and the next one could not start.
    if ((storedKind === "restart" || kind === "suspend") && options.isForOwner !== true)
      refuseLostSettings(started.spec, current.name, current.owner);
    const release =
      input.beginsRelease === true ? releaseBeforeWait(vm, started) : releaseAfter(storedKind, vm, started);
    return release === started.release ? started : { ...started, release };
  };
  const scope = programs.length > 0 ? [kind, ...programs].join(" ") : onlyChanged === true ? "changed" : undefined;
  return operate(options, storedKind, input, {}, signal, async (reference, operation, found) => {
    const change = { ...operation, force: input.force === true, purge: input.purge, scope };
    try {
      return await vms.changeIntent(reference, change, { ...found, admit: accept });
    } catch (error) {
      // The store detects the conflict. The cache knows the state, which the hint needs.
      const { code, hint } = toBlixardError(error);
      const vm = cache.snapshot().findVm(reference, found.project);
      throw vm && code === "VM_STATE_CONFLICT" && hint === undefined ? stateConflict(kind, vm, error) : error;
    }
  });
}

async function updateVm(options: VmAdmissionOptions, input: UpdateVmInput, signal?: AbortSignal): Promise<Vm> {
  const { vms, cache, clock } = options;
  const { spec, removedLabels, removedVolumes, replaceRootDisk = false, isWhole = false } = input;
  const named = spec.image ? parseImageName(spec.image, "spec.image") : undefined;
  const project = projectOrDefault(input.project);
  const found = named === undefined ? undefined : await findImage(options, { project, name: named }, { signal });
  const programImages = await withProgramImages(options, project, spec, signal);
  const imageOf = (name: string) =>
    cache.snapshot().images.get(name) ?? (found && name === qualifiedName(found.value) ? found : undefined);
  const plan = (current: VmIntent) => {
    refuseWhileRestored("update", current);
    if (options.isForOwner !== true) refuseIfOwned("update", current);
    const name = named ?? wantedSettings(current).spec.image;
    // A VM stays with a shared image, also if its project has since got one with the same name.
    const used = [wantedSettings(current), current].find((settings) => settings.spec.image === name);
    const newest = (used === undefined ? found : (imageOf(imageOfVm({ ...current, ...used })) ?? found))?.value;
    const digest = input.imageDigest ?? (named === undefined ? used?.imageDigest : undefined) ?? "";
    const image = newest && (findImageVersion(cache.snapshot(), qualifiedName(newest), digest) ?? newest);
    if (image === undefined) throw imageNotFound(name, "spec.image");
    const merged = isWhole ? parseNewVmSpec({ spec }, image) : mergeVmChanges(current, input, image);
    const values = pinPrograms(programImages, project, merged);
    requireHostAccess({ principal: input.principal, view: cache.snapshot() }, values, wantedSettings(current).spec);
    requireSamePolicies(cache.snapshot(), input.principal, current, values.labels);
    const wanted = { values, image, replaceRootDisk, isWhole, timeMs: clock.now() };
    const { valueSources = current.valueSources, appliedFrom = current.appliedFrom } = input;
    return {
      ...planVmUpdate(cache.snapshot(), viewOf(cache.snapshot(), current), wanted),
      valueSources,
      appliedFrom,
      restoredApplyIds: input.restoredApplyIds,
    };
  };
  const placementOf = (vmId: string) => cache.snapshot().placements.get(vmId);
  // The expected network is left out, because a repeated command reads the result of its first attempt.
  const content = {
    spec,
    removedLabels,
    removedVolumes,
    removedSecrets: input.removedSecrets,
    removedPrograms: input.removedPrograms,
    removedFiles: input.removedFiles,
    resetFields: input.resetFields,
  };
  return operate(options, "update", input, content, signal, (reference, operation, known, requestDigest) =>
    vms.updateSettings(reference, { operation, requestDigest, plan, placementOf, imageOf }, known),
  );
}

/** Admits an operation on a VM that exists. */
async function operate<Kind extends VmOperationKind>(
  options: AdmissionOptions,
  kind: Kind,
  input: Request & { readonly vm: string },
  content: object,
  signal: AbortSignal | undefined,
  write: (
    reference: string,
    operation: VmOperation & { readonly kind: Kind },
    found: ChangeIntentOptions,
    requestDigest: string,
  ) => Promise<Answered<Vm>>,
): Promise<Vm> {
  const { cache } = options;
  const reference = parseVmReference(input.vm);
  // The cache may not contain a VM that was just created. The repository then reads the store.
  const project = projectOrDefault(input.project);
  const knownId = (): string | undefined => cache.snapshot().findVm(reference, project)?.intent.id;
  return admit(options, input, signal, {
    action: `${kind} VM`,
    content,
    span: vmAdmit,
    attributes: () => ({ "blixard.vm.id": knownId() ?? "", "blixard.vm.operation": kind }),
    async write({ requestDigest, operationId, trace, timeMs, caller }, span) {
      const found = {
        signal,
        project,
        knownId,
        reservedAddresses: input.reservedAddresses,
        view: (intent: VmIntent) => viewOf(cache.snapshot(), intent),
      };
      return describe(span, await write(reference, { operationId, kind, trace, timeMs, caller }, found, requestDigest));
    },
  });
}

function viewOf(view: StoreView, intent: VmIntent): Vm {
  const seen = view.vm(intent.id);
  return seen === undefined ? joinVm(intent, undefined, undefined) : { ...seen, intent };
}

/** Adds the VM to the span. */
function describe(span: ActiveSpan, written: Answered<Vm>): Answered<Vm> {
  const { intent } = written.answer;
  span.setAttributes({
    "blixard.vm.id": intent.id,
    "blixard.vm.name": intent.name,
    "blixard.vm.generation": intent.generation,
    "blixard.image.digest": intent.imageDigest,
  });
  return written;
}

function contentOfCreate({ name, spec, stopped, template }: CreateVmInput): object {
  // Only this request distinguishes an absent value from "no".
  const guestAgent = spec.guestAgent === undefined ? undefined : String(spec.guestAgent);
  return { name, stopped, template, spec: { ...spec, guestAgent } };
}

/**
 * A VM's ID follows from its operation ID, which the store forgets after a week. The backups of a new VM with the ID of
 * a deleted one would make those of the deleted one expire.
 */
function refuseIdWithBackups(view: StoreView, { operationId, project }: AdmittedOperation): void {
  const backups = view.backups.ofVm({ project, id: vmIdOf(operationId, project) });
  const kept = backups.find(({ policy, foreign }) => policy !== "" && !foreign);
  if (kept !== undefined) throw operationIdReused(operationId, `create VM ${kept.vm}, which still has backups`);
}
