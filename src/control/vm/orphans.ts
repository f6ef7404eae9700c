/**
 * Handles orphans: VMs on a node without a record in the store, because the store is new or was restored from an older
 * backup. Only users decide whether to adopt or delete them. The API calls this; reconciliation does the rest, as for
 * every VM.
 */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { ImageManifest } from "#model/image/image.ts";
import { parseVmName, parseVmReference } from "#model/names.ts";
import type { KeptVm, VmDescription, VmIntent, VmOperation, VmState, VmStatus } from "#model/vm/vm.ts";
import type { OrphanAdopted, OrphanRepository } from "#store/repositories/orphan-repository.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { projectOfOrphan } from "#store/cache/project-directory.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { newIntent } from "#model/image/vm-from-image.ts";
import { hasRole, type Principal, type ProjectSelection, selectProjects } from "#model/access/principal.ts";
import { DEFAULT_PROJECT, projectOrDefault, SHARED } from "#model/project.ts";
import { planOrphanRemoval, unknownSpec } from "../scheduler/plan-assignment.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import type { Request } from "../request.ts";
import { requireHostAccess } from "#model/access/host-access.ts";

/** The node's report about an orphan. */
export type Orphan = VmStatus & { readonly nodeId: string; readonly orphan: KeptVm };

export interface OrphanRequest extends Request {
  /** Name or ID. */
  readonly vm: string;
}

export interface AdoptOrphan extends OrphanRequest {
  /** Default: its old name. */
  readonly newName?: string | undefined;
}

export interface Orphans {
  /** Default: all. */
  list(principal?: Principal, selection?: ProjectSelection): readonly Orphan[];
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_NAME_TAKEN, VM_STATE_CONFLICT, IMAGE_NOT_FOUND, STORE_* */
  adopt(request: AdoptOrphan, signal?: AbortSignal): Promise<OrphanAdopted>;
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, STORE_* */
  delete(request: OrphanRequest, signal?: AbortSignal): Promise<void>;
}

export interface OrphansOptions extends AdmissionOptions {
  readonly repository: OrphanRepository;
}

export function createOrphans(options: OrphansOptions): Orphans {
  const { repository, cache } = options;

  /** Like a new VM, but with its old ID, by which its node finds the disks and the guest. */
  function intentOf(
    vmId: string,
    { project, operationId, timeMs, trace, caller }: AdmittedOperation,
    kind: VmOperation["kind"],
    { name, spec, image }: Pick<VmIntent, "name" | "spec"> & { readonly image?: ImageManifest },
  ): VmIntent {
    const request = { project, name, spec, desiredState: "stopped", operationId, timeMs, trace, caller } as const;
    return { ...newIntent(vmId, request, image), operations: [{ operationId, kind, trace, timeMs, caller }] };
  }

  function planAdoption(operation: AdmittedOperation, request: AdoptOrphan, newName: string | undefined) {
    const found = findOrphan(cache.snapshot(), request);
    const { vmId, nodeId, state, orphan } = found;
    const { description } = orphan;
    const known = cache.snapshot().vm(vmId);
    if (known !== undefined) {
      const { name } = known.intent;
      throw new BlixardError(
        "VM_STATE_CONFLICT",
        `the cluster has VM ${name} on ${known.placement?.nodeId ?? "no node"}, and no record of its disks on ${nodeId}`,
        {
          field: "vm",
          hint: `These disks may be newer or older than the VM's. To continue from them: \`blixard vm stop ${name} --wait\`, then \`blixard vm older-disks restore ${name}\`.`,
        },
      );
    }
    if (description === undefined) {
      throw new BlixardError(
        "VM_STATE_CONFLICT",
        `the specification of VM ${vmId} is missing, so it cannot be adopted`,
        {
          hint: `Its disks are on node ${nodeId}, in vms/${vmId}/guest or vms/${vmId}.older below the data directory. They may be the only ones with this data, so copy them before you delete the orphan.`,
        },
      );
    }
    requireHostAccess({ principal: request.principal, view: cache.snapshot() }, description.spec);
    const image = findImage(cache.snapshot(), description);
    const [name, spec] = [newName ?? description.vmName, { ...description.spec, image: image.name }];
    const intent = intentOf(vmId, operation, "adopt", { name, spec, image });
    return { nodeId, vm: { ...intent, desiredState: desiredStateOf(state) } };
  }

  function planDeletion(operation: AdmittedOperation, { vmId, nodeId, orphan }: Orphan) {
    const { vmName: name = vmId, spec = unknownSpec } = orphan.description ?? {};
    const intent = intentOf(vmId, operation, "delete", { name, spec });
    return { nodeId, deletion: planOrphanRemoval(intent, intent.origin, 0) };
  }

  function attributesOf(request: OrphanRequest, operation: "adopt" | "delete") {
    const [orphan] = orphansNamed(cache.snapshot(), request);
    return () => ({ "blixard.vm.id": orphan?.vmId ?? "", "blixard.vm.operation": operation });
  }

  return {
    list: (principal, selection) => listOrphans(cache.snapshot(), principal, selection),
    async adopt(request, signal) {
      const { vm, newName } = request;
      const name = newName === undefined || newName === "" ? undefined : parseVmName(newName);
      return admit(options, request, signal, {
        action: "adopt orphan",
        content: { vm, name },
        span: vmAdmit,
        attributes: attributesOf(request, "adopt"),
        write: (operation) =>
          repository.adopt(operation, () => planAdoption(operation, request, name), {
            signal,
          }),
      });
    },
    async delete(request, signal) {
      const { vm } = request;
      await admit(options, request, signal, {
        action: "delete orphan",
        content: { vm },
        span: vmAdmit,
        attributes: attributesOf(request, "delete"),
        write: async (operation) => ({
          revision: await repository.delete(
            operation,
            () => planDeletion(operation, findOrphan(cache.snapshot(), request)),
            { signal },
          ),
        }),
      });
    },
  };
}

function orphansNamed(view: StoreView, { vm, project, principal }: OrphanRequest): readonly Orphan[] {
  const visible = listOrphans(view, principal, { project: projectOrDefault(project), allProjects: false });
  return visible.filter(({ vmId, orphan }) => vmId === vm || orphan.description?.vmName === vm);
}

function findOrphan(view: StoreView, request: OrphanRequest): Orphan {
  const wanted = parseVmReference(request.vm);
  const found = orphansNamed(view, request);
  const [first] = found;
  if (first === undefined) {
    throw new BlixardError("VM_NOT_FOUND", `there is no orphan ${wanted}`, {
      field: "vm",
      hint: "`blixard orphan list` shows all orphans.",
    });
  }
  // A VM with two copies of its disks is an orphan on two nodes. No ID tells them apart, so they are taken one by one.
  if (found.every(({ vmId }) => vmId === first.vmId)) return found.find(({ state }) => state !== "stopped") ?? first;
  throw new BlixardError("INVALID_ARGUMENT", `vm: ${found.length} orphans are named ${wanted}`, {
    field: "vm",
    hint: `Use one of these IDs instead: ${found.map(({ vmId }) => vmId).join(", ")}.`,
  });
}

function listOrphans(
  view: StoreView,
  principal: Principal = { kind: "owner" },
  selection: ProjectSelection = { project: DEFAULT_PROJECT, allProjects: true },
): readonly Orphan[] {
  const isSelected = selectProjects(principal, selection);
  // An orphan of an unknown project may be anybody's. So the role must come from the whole cluster.
  const isShown = (project: string | undefined): boolean =>
    project === undefined ? hasRole(principal, "viewer") && isSelected(DEFAULT_PROJECT) : isSelected(project);
  return view
    .orphans()
    .filter((status): status is Orphan => status.orphan !== undefined && status.nodeId !== undefined)
    .filter((status) => isShown(projectOfOrphan(view, status)))
    .toArray();
}

/** The image from which its disks were created. It may have another name now, but no other project. */
function findImage(view: StoreView, { project, spec, imageDigest: digest }: VmDescription): ImageManifest {
  const fits = (image: ImageManifest): boolean => image.digest === digest && [project, SHARED].includes(image.project);
  const named = lookUpImage(view, { project, name: spec.image })?.value;
  const image =
    named !== undefined && fits(named) ? named : view.images.values().find(({ value }) => fits(value))?.value;
  if (image !== undefined) return image;
  throw new BlixardError("IMAGE_NOT_FOUND", `the VM needs image ${spec.image} (${digest}), which does not exist`, {
    hint: "Import the same files again, under any name.",
  });
}

/** It keeps its current state, because nobody knows whether a stopped guest should run. */
function desiredStateOf(state: VmState): "running" | "paused" | "stopped" {
  if (state === "paused") return "paused";
  return state === "stopped" || state === "failed" ? "stopped" : "running";
}
