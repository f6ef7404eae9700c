/** What deleted VMs and volumes have left on nodes (`control/disks/trash.ts`). Pure. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { type TrashItem, TrashItemSchema } from "#gen/api/blixard/v1/trash_pb.ts";
import { TRASH } from "#kinds/kind.ts";
import { projectKind } from "#kinds/project.ts";
import { completeFilesOf, dataOf, volumeKind, type VolumeObject } from "#kinds/volume.ts";
import { resourcesOf } from "#model/cluster/vm-resources.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { TRASH_MS } from "#model/vm/vm-intent.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { StoreView } from "./store-view.ts";

export interface DeletedVm {
  readonly nodeId: string;
  readonly assignment: Versioned<VmAssignment>;
  /** Of the disks that its node has set aside. The last are the VM's own. */
  readonly epochs: readonly number[];
}

export type TrashEntry = { readonly item: TrashItem } & (
  | { readonly vm: DeletedVm }
  | { readonly volume: VolumeObject }
);

/** Also what is due, until the leader has told its nodes. */
export function trashOf(view: StoreView, project: string): readonly TrashEntry[] {
  // An earlier project with the same name had other users.
  const { time: createTime } = view.object(projectKind, project, project)?.metadata.created ?? {};
  const isOwn = ({ item }: TrashEntry): boolean =>
    item.project === project &&
    (!createTime || !item.deleteTime || timestampMs(item.deleteTime) >= timestampMs(createTime));
  return [...deletedVms(view), ...deletedVolumes(view)].filter(isOwn);
}

function* deletedVms(view: StoreView): Generator<TrashEntry> {
  for (const vmId of view.strayVmIds.difference(view.intents)) {
    for (const nodeId of view.nodeIdsHolding(vmId)) {
      const assignment = view.assignment(nodeId, vmId);
      const { purgeTimeMs, obsoleteDisks, epoch } = assignment?.value ?? {};
      const sets = view.status(nodeId, vmId)?.value.setAsideDisks ?? [];
      if (assignment === undefined || purgeTimeMs === undefined || obsoleteDisks !== undefined || sets.length === 0)
        continue;
      const { vmName: name, project, operationTimeMs } = assignment.value;
      // A user has purged it.
      if (purgeTimeMs <= operationTimeMs) continue;
      const item = create(TrashItemSchema, {
        ...{ kind: "vm", id: vmId, name, project, nodeIds: [nodeId] },
        sizeBytes: BigInt(resourcesOf(assignment.value).diskBytes),
        deleteTime: timestampFromMs(Math.round(operationTimeMs)),
        purgeTime: timestampFromMs(Math.round(purgeTimeMs)),
      });
      const rankOf = (set: (typeof sets)[number]): number => (set.epoch === epoch ? 2 : Number(set.hasRun));
      const epochs = sets.toSorted((left, right) => rankOf(left) - rankOf(right)).map((set) => set.epoch);
      yield { item, vm: { nodeId, assignment, epochs } };
    }
  }
}

function* deletedVolumes(view: StoreView): Generator<TrashEntry> {
  for (const volume of view.objects(volumeKind, { project: TRASH })) {
    const data = dataOf(volume);
    const { project = "", name = "", time: deleteTime, purged = true } = data.deletion ?? {};
    if (purged || deleteTime === undefined) continue;
    const item = create(TrashItemSchema, {
      ...{ kind: volumeKind.name, id: volume.metadata.id, name, project, deleteTime },
      sizeBytes: volume.spec.sizeBytes,
      nodeIds: completeFilesOf(data).map(({ nodeId }) => nodeId),
      purgeTime: timestampFromMs(timestampMs(deleteTime) + TRASH_MS),
    });
    yield { item, volume };
  }
}
