/** Operators' changes to nodes: cordon, drain and removal. Each is one transaction; reconciliation does the rest. */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { hasStopped, isGone, type Node } from "#model/cluster/node.ts";
import type { NodePolicyChange } from "#model/cluster/node-history.ts";
import { isRestorable } from "#disks/rules/disk-set.ts";
import { parseNodeId, parseOperationId } from "#model/names.ts";
import { olderDisksOf } from "#disks/rules/vm-disk-sets.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { NodeRepository } from "#store/repositories/node-repository.ts";
import { LEASE_TTL_MS } from "#model/cluster/lease-timing.ts";
import { isServer } from "../access/node-rights.ts";
import type { AdmissionOptions } from "../admission.ts";
import type { Request } from "../request.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { dataOf, remainingFilesOf, statusOfVolume, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { qualifiedName } from "#model/project.ts";

export interface ChangeNodeInput extends Request {
  readonly node: string;
}

export interface RemoveNodeInput extends ChangeNodeInput {
  /** Removes the node even if it has VMs. */
  readonly force: boolean;
  /** Removes the node even if it still answers, as a stolen machine does. Default false. */
  readonly revoke?: boolean;
}

export interface NodeAdmission {
  /** @throws BlixardError INVALID_ARGUMENT, NODE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  setNodeCordoned(input: ChangeNodeInput & { readonly cordoned: boolean }, signal?: AbortSignal): Promise<Node>;
  /** Moves its VMs to other nodes. @throws BlixardError like `setNodeCordoned` */
  drainNode(input: ChangeNodeInput, signal?: AbortSignal): Promise<Node>;
  /** Declares that the machine will not return. @throws BlixardError like `setNodeCordoned`, NODE_IN_USE */
  removeNode(input: RemoveNodeInput, signal?: AbortSignal): Promise<Node>;
}

export interface NodeAdmissionOptions extends AdmissionOptions {
  readonly nodes: NodeRepository;
}

/** The wait is shorter than the deadline of a command. */
const LEASE_WAIT_MS = LEASE_TTL_MS + 5_000;
const LEASE_POLL_MS = 200;

export function createNodeAdmission(options: NodeAdmissionOptions): NodeAdmission {
  const { nodes, cache, clock, telemetry } = options;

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
    const { answer, revision } = await nodes.changePolicy(request, { signal });
    await readBack(cache, clock, revision, signal);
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
        hint: `Drain the node with \`blixard node drain ${nodeId}\`, and stop it. A minute later, it can be removed. If you cannot stop it, add --revoke.`,
      });
    }
    const count = view.vmIdsOnNode(nodeId).size;
    if (force) return;
    if (count === 0) return checkDisksOn(view, nodeId);
    throw new BlixardError("NODE_IN_USE", `${count} ${count === 1 ? "VM is" : "VMs are"} left on node ${nodeId}`, {
      field: "node",
      hint: "If the machine will not come back, add --force. VMs that may start elsewhere do so. The others cannot run without the disks on this machine.",
    });
  }

  /** Only the end of its lease lets its VMs start elsewhere, so it is removed like any lost node afterwards. */
  async function lockOut(nodeId: string, signal: AbortSignal | undefined): Promise<void> {
    if (isServer(cache.snapshot(), nodeId, Infinity)) {
      throw new BlixardError("NODE_IN_USE", `node ${nodeId} is a server, and needs no certificate to reach the store`, {
        field: "node",
        hint: `Block it in your firewall, or run \`blixard cluster remove ${nodeId}\` first.`,
      });
    }
    await nodes.revokeKeys(nodeId, { signal });
  }

  async function waitForEndOfLease(nodeId: string, signal: AbortSignal | undefined): Promise<void> {
    const untilMs = clock.monotonicMs() + LEASE_WAIT_MS;
    while (cache.snapshot().node(nodeId)?.alive === true) {
      if (clock.monotonicMs() > untilMs) {
        throw new BlixardError("NODE_IN_USE", `the lease of node ${nodeId} has not expired yet`, {
          field: "node",
          hint: "Run the command again. A lease lasts at most five minutes.",
        });
      }
      await clock.delay(LEASE_POLL_MS, signal);
    }
  }

  return {
    setNodeCordoned: (input, signal) => changeNode(input.cordoned ? "cordon" : "uncordon", input, signal),
    drainNode: (input, signal) => changeNode("drain", input, signal),
    async removeNode(input, signal) {
      const nodeId = parseNodeId(input.node);
      const remove = (): Promise<Node> => changeNode("remove", input, signal, () => checkRemoval(nodeId, input.force));
      // The first attempt finds out whether this is a repeated request. The node may have joined again since.
      return remove().catch(async (error: unknown) => {
        const node = cache.snapshot().node(nodeId);
        if (toBlixardError(error).code !== "NODE_IN_USE" || node?.alive !== true) throw error;
        if (node.verdict !== "dead") {
          if (input.revoke !== true) throw error;
          await lockOut(nodeId, signal);
        }
        await waitForEndOfLease(nodeId, signal);
        return remove();
      });
    },
  };
}

/** The node may have the only copy of a volume, or the only good disks of a VM on another node. */
function checkDisksOn(view: StoreView, nodeId: string): void {
  function isOnlyHere(volume: VolumeObject): boolean {
    const data = dataOf(volume);
    if (data.deletion !== undefined || !data.diskSets.some((file) => file.nodeId === nodeId)) return false;
    const files = remainingFilesOf(view, data);
    if (files.length > 0) return files.every((file) => file.nodeId === nodeId);
    // An earlier file may be all that is left.
    const { state } = statusOfVolume(view, volume);
    const newest = data.diskSets.findLast((file) => isRestorable(file) && !isGone(view.node(file.nodeId)));
    return (state === "lost" || state === "unavailable") && newest?.nodeId === nodeId;
  }
  const volume = view.objects(volumeKind).find(isOnlyHere);
  if (volume !== undefined) {
    throw new BlixardError(
      "NODE_IN_USE",
      `node ${nodeId} has the only copy of volume ${qualifiedName(volume.metadata)}`,
      {
        field: "node",
        hint: "Start the node and drain it, so that the volume moves. If the machine is destroyed, add --force.",
      },
    );
  }
  const needs = ({ placement, status }: Vm): boolean =>
    olderDisksOf(placement).some((older) => older.nodeId === nodeId) ||
    (status.state === "lost" && completeDiskCopy(placement)?.toNodeId === nodeId);
  const vms = [...view.assignmentsOf(nodeId).keys()].flatMap((vmId) => view.vm(vmId) ?? []);
  const name = vms.find(needs)?.intent.name;
  if (name === undefined) return;
  throw new BlixardError("NODE_IN_USE", `node ${nodeId} has disks that VM ${name} may need`, {
    field: "node",
    hint: `Keep the machine until \`blixard vm get ${name}\` shows that the VM runs, and has no older disks. If the machine is destroyed, add --force.`,
  });
}
