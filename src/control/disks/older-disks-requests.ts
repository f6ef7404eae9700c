/** Accepts users' requests to continue a VM from its older disks, or to delete them. The nodes do the rest. */
import { vmAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { dataOf, remainingFilesOf, volumeKind } from "#kinds/volume.ts";
import { PLANNED_ABSENCE_MS } from "#model/cluster/fencing.ts";
import { joinVm } from "#model/cluster/join-vm.ts";
import { parseNodeId, parseVmReference } from "#model/names.ts";
import { mayStartElsewhere } from "#model/vm/disk-copy.ts";
import { discardDisks, olderDisksOf, ORPHAN_EPOCH } from "#model/vm/older-disks.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { OlderDisks } from "#model/vm/vm-placement.ts";
import type { Vm } from "#model/vm/vm.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { isLackedBy, volumeDisksOf } from "#model/vm/vm-volumes.ts";
import { findVm } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { PlacementRepository, PlacementWrite } from "#store/repositories/placement-repository.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import type { Request } from "../request.ts";
import { type PlacedVm, planRestore, whyNotRestorable } from "./plan-older-disks.ts";

/** It names the disks exactly, because they may have changed since the user confirmed. */
export interface OlderDisksRequest extends Request {
  /** Name or ID. */
  readonly vm: string;
  readonly node: string;
  readonly epoch: number;
}

/** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT, OPERATION_ID_REUSED, STORE_* */
export interface OlderDisksRequests {
  restore(request: OlderDisksRequest, signal?: AbortSignal): Promise<Vm>;
  delete(request: OlderDisksRequest, signal?: AbortSignal): Promise<Vm>;
}

export interface OlderDisksRequestsOptions extends AdmissionOptions {
  readonly repository: Pick<PlacementRepository, "request">;
}

interface Found extends PlacedVm {
  readonly view: StoreView;
  readonly joined: Vm;
  readonly older: OlderDisks;
}

export function createOlderDisksRequests(options: OlderDisksRequestsOptions): OlderDisksRequests {
  const { repository, cache, clock } = options;
  const startMs = clock.monotonicMs();

  const accept =
    (verb: string, plan: (found: Found, operation: AdmittedOperation) => PlacementWrite) =>
    async (request: OlderDisksRequest, signal?: AbortSignal): Promise<Vm> => {
      const [reference, nodeId, epoch] = [parseVmReference(request.vm), parseNodeId(request.node), request.epoch];
      const done = await admit(options, request, signal, {
        action: verb,
        content: { nodeId, epoch },
        span: vmAdmit,
        attributes: ({ project }) => ({
          "blixard.vm.id": cache.snapshot().findVm(reference, project)?.intent.id ?? "",
          "blixard.vm.operation": "update" as const,
        }),
        write(operation) {
          const decide = (): PlacementWrite & { readonly answer: Vm } => {
            const found = find(cache.snapshot(), findVm(cache.snapshot(), reference, operation.project), nodeId, epoch);
            const write = plan(found, operation);
            const status = write.assignment === undefined ? found.joined.status : undefined;
            return { ...write, answer: joinVm(write.vm.value, write.placement, status) };
          };
          return repository.request(verb, { ...operation, vm: reference }, decide, { signal });
        },
      });
      return done.vm;
    };

  return {
    restore: accept("restore older disks of", (found, { trace, caller }) => {
      checkRestore(found, startMs + PLANNED_ABSENCE_MS - clock.monotonicMs());
      checkEpoch(found);
      checkVolumes(found);
      return planRestore(found.view, found, found.older, { timeMs: clock.now(), trace, caller });
    }),
    delete: accept("delete older disks of", ({ vm, previous, joined, older }) => {
      checkDeletion(joined, older);
      return { vm, previous, placement: discardDisks(previous.value, older), assignment: undefined };
    }),
  };
}

function find(view: StoreView, joined: Vm, nodeId: string, epoch: number): Found {
  const { id, name, desiredState } = joined.intent;
  const [vm, previous] = [view.intents.get(id), view.placements.get(id)];
  const older = olderDisksOf(previous?.value).find((each) => each.nodeId === nodeId && each.epoch === epoch);
  if (vm === undefined || previous === undefined || older === undefined || desiredState === "deleted") {
    throw conflict(
      `VM ${name} has no older disks ${epoch} on ${nodeId}`,
      `\`blixard vm get ${name}\` shows those it has.`,
    );
  }
  return { view, joined, vm, previous, older };
}

/**
 * The VM must not run twice.
 * @param graceLeftMs for so long, guests may run on nodes whose daemons were stopped before this server started
 */
function checkRestore({ view, joined, older }: Found, graceLeftMs: number): void {
  const { intent, placement, status } = joined;
  const { name } = intent;
  const refusal = whyNotRestorable(view, joined, older);
  const problem = `VM ${name} cannot go back to its older disks`;
  if (refusal !== undefined)
    throw conflict(`${problem}: ${refusal}`, "`blixard node list` shows the nodes and what they have left.");
  const node = view.node(placement?.nodeId ?? "");
  if (currentMigration(placement) !== undefined) {
    throw conflict(`${problem}: it is moving`, `\`blixard vm watch ${name}\` shows when that is over.`);
  }
  if (node?.alive === true) {
    const isDown = status.state === "stopped" || status.state === "failed";
    if (isDown && status.observedGeneration === intent.generation && status.nextRestartTimeMs === undefined) return;
    throw conflict(
      `${problem}: it is ${status.state} on ${node.id}`,
      `Stop it first: \`blixard vm stop ${name} --wait\`.`,
    );
  }
  if (node === undefined || node.removed) return;
  if (node.fenced && mayStartElsewhere(intent.spec)) {
    if (node.seenAlive || graceLeftMs <= 0) return;
    throw conflict(
      `${problem}: this server has just started and has not heard from ${node.id} yet, so the guest may still run there`,
      `Start ${node.id}, or try again in ${Math.ceil(graceLeftMs / 1000)} s.`,
    );
  }
  throw conflict(
    `${problem}: ${node.id} does not answer, and the guest may still run there`,
    `Start ${node.id} again. If its machine is off and stays off: \`blixard node remove ${node.id} --force\`.`,
  );
}

/** A copy that ends just after a move is listed with two epochs (`changeDiskCopy`), and its node has only one of them. */
function checkEpoch({ view, joined: { intent, placement }, older }: Found): void {
  const { nodeId, timeMs, reason } = older;
  const reported = view.status(nodeId, intent.id)?.value.setAsideDisks ?? [];
  const exists = ({ epoch }: OlderDisks): boolean => reported.some((set) => set.epoch === epoch);
  const twin = olderDisksOf(placement).find(
    (other) => other.nodeId === nodeId && other.timeMs === timeMs && other.reason === reason && exists(other),
  );
  if (twin === undefined || exists(older)) return;
  throw conflict(
    `${nodeId} has these disks of VM ${intent.name} as ${twin.epoch}, not as ${older.epoch}`,
    `Restore the older disks ${twin.epoch} instead.`,
  );
}

/** A volume may go back with the other disks, but must not be left behind in the present ones, which are deleted later. */
function checkVolumes({ view, joined: { intent, placement }, older }: Found): void {
  const problem = `VM ${intent.name} cannot go back to its older disks`;
  for (const disk of volumeDisksOf(intent.spec)) {
    const volume = view.objectById(volumeKind, disk.volume.id);
    const detach = `\`blixard volume detach ${disk.name} --wait\``;
    // The older disks would give the same version other content.
    if (disk.volume.state === "released" && volume !== undefined && remainingFilesOf(view, dataOf(volume)).length > 0) {
      throw conflict(`${problem}: volume ${disk.name} is being detached`, `${detach} waits for that.`);
    }
    if (!isLackedBy(disk, older)) continue;
    const node = view.node(placement?.nodeId ?? "");
    const first =
      node?.alive === false && !node.removed
        ? `Its data is on ${node.id}: start that node. If the machine is destroyed, \`blixard node remove ${node.id} --force\`. Then detach the volume`
        : "Detach it first";
    throw conflict(`${problem}: they are from before volume ${disk.name} was attached`, `${first}: ${detach}.`);
  }
}

/** They may be the only data of a VM that does not work. */
function checkDeletion({ intent, status }: Vm, { nodeId, epoch }: OlderDisks): void {
  const { id, name } = intent;
  if (epoch === ORPHAN_EPOCH) {
    throw conflict(
      `${nodeId} keeps these disks as an orphan`,
      `To delete them for good: \`blixard orphan delete ${id}\`.`,
    );
  }
  // A deletion waits for as long as they may have a volume that is missing elsewhere.
  if (status.state === "running" || status.state === "paused" || isBeingDeleted(intent)) return;
  throw conflict(
    `VM ${name} is ${status.state}, so its older disks may be the only good ones`,
    `They can be deleted when it runs. \`blixard vm get ${name}\` shows why it does not.`,
  );
}

function conflict(message: string, hint: string): BlixardError {
  return new BlixardError("VM_STATE_CONFLICT", message, { field: "vm", hint });
}
