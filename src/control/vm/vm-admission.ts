/**
 * Accepts all writes from the API: validates the request, stores the desired state in one transaction with the trace
 * context of the call, and returns the current VM. Reconciliation does the rest. Each operation ID stands for one
 * request: a repeated request gets the first response and has no further effect. Admission never waits for a node.
 *
 *   request ─► parse ─► legal in this state? ─► one transaction ─► the VM, read back from the cache
 */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { parseNodeId, parseOperationId, parseVmName, parseVmReference } from "#model/names.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { templateNotFound } from "#model/not-found.ts";
import { hasStopped, type Node } from "#model/cluster/node.ts";
import type { NodePolicyChange } from "#model/cluster/node-history.ts";
import { imageNameOf, type NewVmSpecInput, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import type { VmChanges } from "#model/vm/vm-update.ts";
import type { Vm, VmIntent, VmOperation, VmOperationKind } from "#model/vm/vm.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import { digestRequest } from "#store/writes/operations.ts";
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
import { type ChangeKind, checkOperation, stateConflict } from "./operation-legality.ts";
import { planVmUpdate } from "./plan-vm-update.ts";
import { checkUserData } from "./user-data.ts";

export interface Request {
  /** Default: a new one. */
  readonly operationId?: string | undefined;
  /** Who requested it, as in the audit log. */
  readonly caller?: string | undefined;
}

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
}

export interface SetNodeCordonedInput extends ChangeNodeInput {
  readonly cordoned: boolean;
}

export interface ChangeNodeInput extends Request {
  readonly node: string;
}

export interface RemoveNodeInput extends ChangeNodeInput {
  /** Also if the node has VMs. */
  readonly force: boolean;
}

export interface Admission {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NAME_TAKEN, IMAGE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  createVm(input: CreateVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
  changeVm(kind: ChangeKind, input: ChangeVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError as `changeVm` */
  updateVm(input: UpdateVmInput, signal?: AbortSignal): Promise<Vm>;
  /** @throws BlixardError INVALID_ARGUMENT, NODE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  setNodeCordoned(input: SetNodeCordonedInput, signal?: AbortSignal): Promise<Node>;
  /** Moves its VMs to other nodes. @throws BlixardError like `setNodeCordoned` */
  drainNode(input: ChangeNodeInput, signal?: AbortSignal): Promise<Node>;
  /** Declares that the machine will not return. @throws BlixardError like `setNodeCordoned`, NODE_IN_USE */
  removeNode(input: RemoveNodeInput, signal?: AbortSignal): Promise<Node>;
}

export interface AdmissionOptions {
  readonly vms: VmRepository;
  readonly nodes: Pick<NodeRepository, "changePolicy">;
  readonly images: Pick<ImageRepository, "get">;
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly clock: Clock;
  /** Creates a new operation ID. */
  readonly newOperationId: () => string;
  readonly telemetry: Telemetry;
}

export function createAdmission(options: AdmissionOptions): Admission {
  const { vms, nodes, images, cache, clock, telemetry } = options;

  /** The cache may not contain an image that was registered just now. */
  async function findImage(name: string, signal?: AbortSignal): Promise<Versioned<ImageManifest> | undefined> {
    return cache.snapshot().images.get(name) ?? images.get(name, { signal });
  }

  async function createVm(input: CreateVmInput, signal?: AbortSignal): Promise<Vm> {
    const name = parseVmName(input.name);
    const image = await findImage(imageNameOf(input), signal);
    const spec = parseNewVmSpec(input, image?.value);
    checkUserData(spec.userData);
    const desiredState = input.stopped === true ? "stopped" : "running";
    const operationId = parseOperationId(input.operationId) ?? options.newOperationId();
    // The span of the call, because all later work belongs to it.
    const trace = telemetry.tracing.active();
    return telemetry.tracing.span(
      vmAdmit,
      {
        attributes: {
          "blixard.vm.id": vmIdOf(operationId),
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
        const request = { name, spec, desiredState, operationId, requestDigest, timeMs, trace } as const;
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
    const check = (current: VmIntent): void => checkOperation(kind, viewOf(current), input.fromDisk);
    return operate(kind, input, signal, async (reference, operation, found) => {
      try {
        return await vms.changeIntent(reference, { ...operation, force: input.force === true }, { ...found, check });
      } catch (error) {
        throw explainConflict(kind, reference, error);
      }
    });
  }

  async function updateVm(input: UpdateVmInput, signal?: AbortSignal): Promise<Vm> {
    const { spec, removedLabels } = input;
    const plan = (current: VmIntent) => planVmUpdate(cache.snapshot(), viewOf(current), input);
    const placementOf = (vmId: string) => cache.snapshot().placements.get(vmId);
    // The expected network is left out, because a repeated command reads the result of its first attempt.
    const requestDigest = digestRequest("update VM", { spec, removedLabels });
    return operate("update", input, signal, (reference, operation, found) =>
      vms.updateSettings(reference, { operation, requestDigest, plan, placementOf }, found),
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
    const knownId = (): string | undefined => cache.snapshot().findVm(reference)?.intent.id;
    const attributes = {
      "blixard.vm.id": knownId() ?? "",
      "blixard.vm.operation": kind,
      "blixard.operation.id": operationId,
    };
    return telemetry.tracing.span(vmAdmit, { attributes }, async (span) => {
      const operation = { operationId, kind, trace, timeMs: clock.now(), caller: input.caller ?? "" };
      return answer(await write(reference, operation, { signal, knownId, view: viewOf }), span, signal);
    });
  }

  function viewOf(intent: VmIntent): Vm {
    const seen = cache.snapshot().vm(intent.id);
    return seen === undefined ? joinVm(intent, undefined, undefined) : { ...seen, intent };
  }

  /** The store detects the conflict. The cache knows the state, which the hint needs. */
  function explainConflict(kind: ChangeKind, reference: string, error: unknown): unknown {
    if (!(error instanceof BlixardError) || error.code !== "VM_STATE_CONFLICT" || error.hint !== undefined)
      return error;
    const vm = cache.snapshot().findVm(reference);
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

  async function changeNode(
    change: NodePolicyChange,
    input: ChangeNodeInput,
    signal?: AbortSignal,
    check?: () => void,
  ): Promise<Node> {
    const nodeId = parseNodeId(input.node);
    const operationId = parseOperationId(input.operationId) ?? options.newOperationId();
    const { caller = "" } = input;
    const trace = telemetry.tracing.active();
    const request = { nodeId, change, operationId, timeMs: clock.now(), caller, trace, check };
    const answer = await nodes.changePolicy(request, { signal });
    await readBack(cache, clock, answer.revision, signal);
    const { registration, policy } = answer;
    const { alive, seenAlive } = cache.snapshot().node(nodeId) ?? { alive: false, seenAlive: false };
    // The first response, even if the node was changed or deleted since.
    const { cordoned, draining, removed } = policy;
    // Only a lost node can be removed.
    return { ...registration, alive: alive && !removed, seenAlive, cordoned, draining, removed };
  }

  function checkRemoval(nodeId: string, force: boolean): void {
    const view = cache.snapshot();
    const node = view.node(nodeId);
    if (node === undefined) return;
    if (node.alive) {
      const standing = hasStopped(node) ? "was stopped only just now" : "still answers";
      throw new BlixardError("NODE_IN_USE", `node ${nodeId} ${standing}`, {
        field: "node",
        hint: `Drain the node with \`blixard node drain ${nodeId}\`, and stop it. A minute later, it can be removed.`,
      });
    }
    const count = view.vmIdsOnNode(nodeId).size;
    if (count === 0 || force) return;
    throw new BlixardError("NODE_IN_USE", `${count} ${count === 1 ? "VM is" : "VMs are"} left on node ${nodeId}`, {
      field: "node",
      hint: "If the machine will not come back, add --force. VMs that may start elsewhere do so; the disks of other VMs are lost.",
    });
  }

  return {
    createVm,
    changeVm,
    updateVm,
    setNodeCordoned: (input, signal) => changeNode(input.cordoned ? "cordon" : "uncordon", input, signal),
    drainNode: (input, signal) => changeNode("drain", input, signal),
    async removeNode(input, signal) {
      const nodeId = parseNodeId(input.node);
      return changeNode("remove", input, signal, () => checkRemoval(nodeId, input.force));
    },
  };
}

function digestCreate({ name, spec, stopped, template }: CreateVmInput): string {
  // Only this request distinguishes an absent value from "no".
  const guestAgent = spec.guestAgent === undefined ? undefined : String(spec.guestAgent);
  return digestRequest("create VM", { name, stopped, template, spec: { ...spec, guestAgent } });
}
