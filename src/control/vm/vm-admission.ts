/**
 * Accepts all requests that change VMs: validates the request, stores the desired state in one transaction with the trace
 * context of the call, and returns the current VM. Reconciliation does the rest. Each operation ID stands for one
 * request: a repeated request gets the first response and has no further effect. Admission never waits for a node.
 *
 *   request ─► parse ─► legal in this state? ─► one transaction ─► the VM, read back from the cache
 */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { parseImageName, parseOperationId, parseVmName, parseVmReference } from "#model/names.ts";
import { imageNotFound, templateNotFound } from "#model/not-found.ts";
import { imageNameOf, type NewVmSpecInput, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import type { VmChanges } from "#model/vm/vm-update.ts";
import { wantedSettings, withPendingSettings } from "#model/vm/vm-intent.ts";
import type { Vm, VmIntent, VmOperation, VmOperationKind } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { imageCandidates, type ImageManifest, imageOfVm } from "#model/image/image.ts";
import { type ProjectObject, projectOrDefault, qualifiedName } from "#model/project.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import { digestRequest } from "#store/writes/operations.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { Versioned } from "#store/records/record-codec.ts";
import {
  type ChangeIntentOptions,
  type VmRepository,
  vmIdOf,
  type VmWritten,
} from "#store/repositories/vm-repository.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ActiveSpan, Telemetry } from "#telemetry/port.ts";
import type { OperationSource, Request } from "../request.ts";
import { type ChangeKind, checkOperation, stateConflict } from "./operation-legality.ts";
import { mergeVmChanges, planVmUpdate, startsWithPendingSettings } from "./plan-vm-update.ts";
import { checkUserData } from "./user-data.ts";

export interface CreateVmInput extends Request, NewVmSpecInput {
  readonly name: string;
  /** Default false: start the VM. */
  readonly stopped?: boolean | undefined;
}

export interface ChangeVmInput extends Request {
  /** Name or ID. */
  readonly vm: string;
  /** For stop, restart and delete: without a graceful shutdown. Default false. */
  readonly force?: boolean | undefined;
  /** For resume: only if the VM is suspended. Default false. */
  readonly fromDisk?: boolean | undefined;
}

export interface UpdateVmInput extends Request, VmChanges {
  /** Name or ID. */
  readonly vm: string;
  /** Accepts that the content of a persistent root disk is lost. Default false. */
  readonly replaceRootDisk?: boolean | undefined;
  /** The spec is complete, as for a new VM: absent fields get their defaults. Default false. */
  readonly isWhole?: boolean | undefined;
}

export interface VmAdmission {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NAME_TAKEN, IMAGE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  createVm(input: CreateVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  changeVm(kind: ChangeKind, input: ChangeVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError as `changeVm` */
  updateVm(input: UpdateVmInput, signal?: AbortSignal): Promise<Vm>;
}

export interface VmAdmissionOptions extends OperationSource {
  readonly vms: VmRepository;
  readonly images: Pick<ImageRepository, "get">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

export function createVmAdmission(options: VmAdmissionOptions): VmAdmission {
  const { vms, images, cache, clock, telemetry } = options;

  /** The cache may not contain an image that was registered just now. */
  async function findImage(image: ProjectObject, signal?: AbortSignal): Promise<Versioned<ImageManifest> | undefined> {
    const [own, shared] = imageCandidates(image);
    return (
      lookUpImage(cache.snapshot(), image) ?? (await images.get(own, { signal })) ?? images.get(shared, { signal })
    );
  }

  async function createVm(input: CreateVmInput, signal?: AbortSignal): Promise<Vm> {
    const name = parseVmName(input.name);
    const project = projectOrDefault(input.project);
    const image = await findImage({ project, name: imageNameOf(input) }, signal);
    const spec = parseNewVmSpec(input, image?.value);
    checkUserData(spec.userData);
    if (input.principal !== undefined) requireHostAccess(input.principal, spec.network);
    const desiredState = input.stopped === true ? "stopped" : "running";
    const operationId = parseOperationId(input.operationId) ?? options.newOperationId();
    // The span of the call, because all later work belongs to it.
    const trace = telemetry.tracing.active();
    return telemetry.tracing.span(
      vmAdmit,
      {
        attributes: {
          "blixard.vm.id": vmIdOf(operationId, project),
          "blixard.vm.name": name,
          "blixard.vm.operation": "create",
          "blixard.operation.id": operationId,
          "blixard.vm.vcpu_count": spec.vcpus,
          "blixard.vm.memory_size": spec.memoryBytes,
          "blixard.image.name": spec.image,
        },
      },
      async (span) => {
        const requestDigest = digestCreate(input);
        const timeMs = clock.now();
        const request = { project, name, spec, desiredState, operationId, requestDigest, timeMs, trace } as const;
        try {
          const written = await vms.create({ ...request, caller: input.caller ?? "" }, { signal, knownImage: image });
          return await answer(written, span, signal);
        } catch (error) {
          const isMissing = error instanceof BlixardError && error.code === "IMAGE_NOT_FOUND";
          throw isMissing && spec.image === input.template ? templateNotFound(spec.image, "template") : error;
        }
      },
    );
  }

  async function changeVm(kind: ChangeKind, input: ChangeVmInput, signal?: AbortSignal): Promise<Vm> {
    const admit = (current: VmIntent, next: VmIntent): VmIntent => {
      const vm = viewOf(current);
      checkOperation(kind, vm, input.fromDisk);
      return startsWithPendingSettings(cache.snapshot(), kind, vm) ? withPendingSettings(next, current) : next;
    };
    return operate(kind, input, signal, async (reference, operation, found) => {
      try {
        return await vms.changeIntent(reference, { ...operation, force: input.force === true }, { ...found, admit });
      } catch (error) {
        throw explainConflict(kind, cache.snapshot().findVm(reference, found.project), error);
      }
    });
  }

  async function updateVm(input: UpdateVmInput, signal?: AbortSignal): Promise<Vm> {
    const { spec, removedLabels, replaceRootDisk = false, isWhole = false } = input;
    const named = spec.image ? parseImageName(spec.image, "spec.image") : undefined;
    const found =
      named === undefined
        ? undefined
        : await findImage({ project: projectOrDefault(input.project), name: named }, signal);
    const imageOf = (name: string) =>
      cache.snapshot().images.get(name) ?? (found && name === qualifiedName(found.value) ? found : undefined);
    const plan = (current: VmIntent) => {
      const name = named ?? wantedSettings(current).spec.image;
      // A VM stays with a shared image, also if its project has since got one with the same name.
      const used = [wantedSettings(current), current].find((settings) => settings.spec.image === name);
      const image = (used === undefined ? found : (imageOf(imageOfVm({ ...current, ...used })) ?? found))?.value;
      if (image === undefined) throw imageNotFound(name, "spec.image");
      const values = isWhole ? parseNewVmSpec({ spec }, image) : mergeVmChanges(current, input, image);
      if (input.principal !== undefined)
        requireHostAccess(input.principal, values.network, wantedSettings(current).spec.network);
      return planVmUpdate(cache.snapshot(), viewOf(current), { values, image, replaceRootDisk, timeMs: clock.now() });
    };
    const placementOf = (vmId: string) => cache.snapshot().placements.get(vmId);
    // The expected network is left out, because a repeated command reads the result of its first attempt.
    const requestDigest = digestRequest("update VM", { spec, removedLabels });
    return operate("update", input, signal, (reference, operation, known) =>
      vms.updateSettings(reference, { operation, requestDigest, plan, placementOf, imageOf }, known),
    );
  }

  /** An operation on a VM that exists. */
  async function operate<Kind extends VmOperationKind>(
    kind: Kind,
    input: Request & { readonly vm: string },
    signal: AbortSignal | undefined,
    write: (
      reference: string,
      operation: VmOperation & { readonly kind: Kind },
      found: ChangeIntentOptions,
    ) => Promise<VmWritten>,
  ): Promise<Vm> {
    const reference = parseVmReference(input.vm);
    const operationId = parseOperationId(input.operationId) ?? options.newOperationId();
    const trace = telemetry.tracing.active();
    // The cache may not contain a VM that was just created. The repository then reads the store.
    const project = projectOrDefault(input.project);
    const knownId = (): string | undefined => cache.snapshot().findVm(reference, project)?.intent.id;
    const attributes = {
      "blixard.vm.id": knownId() ?? "",
      "blixard.vm.operation": kind,
      "blixard.operation.id": operationId,
    };
    return telemetry.tracing.span(vmAdmit, { attributes }, async (span) => {
      const operation = { operationId, kind, trace, timeMs: clock.now(), caller: input.caller ?? "" };
      return answer(await write(reference, operation, { signal, project, knownId, view: viewOf }), span, signal);
    });
  }

  function viewOf(intent: VmIntent): Vm {
    const seen = cache.snapshot().vm(intent.id);
    return seen === undefined ? joinVm(intent, undefined, undefined) : { ...seen, intent };
  }

  /** The store detects the conflict. The cache knows the state, which the hint needs. */
  function explainConflict(kind: ChangeKind, vm: Vm | undefined, error: unknown): unknown {
    if (!(error instanceof BlixardError) || error.code !== "VM_STATE_CONFLICT" || error.hint !== undefined)
      return error;
    return vm === undefined ? error : stateConflict(kind, vm, error);
  }

  async function answer(written: VmWritten, span: ActiveSpan, signal: AbortSignal | undefined): Promise<Vm> {
    const intent = written.vm.value;
    span.setAttributes({
      "blixard.vm.id": intent.id,
      "blixard.vm.name": intent.name,
      "blixard.vm.generation": intent.generation,
      "blixard.image.digest": intent.imageDigest,
      "blixard.store.revision": Number(written.revision),
    });
    await readBack(cache, clock, written.revision, signal);
    return written.answer;
  }

  return { createVm, changeVm, updateVm };
}

function digestCreate({ name, spec, stopped, template }: CreateVmInput): string {
  // Only this request distinguishes an absent value from "no".
  const guestAgent = spec.guestAgent === undefined ? undefined : String(spec.guestAgent);
  return digestRequest("create VM", { name, stopped, template, spec: { ...spec, guestAgent } });
}
