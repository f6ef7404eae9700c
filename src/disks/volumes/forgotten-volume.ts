/** Gives a record to a file of no known volume: a recovered store has forgotten it, or a VM has given it up. Pure. */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { isDiskSetId, newDiskSet } from "../rules/disk-set.ts";
import { isObjectId } from "#model/names.ts";
import { isProjectName } from "#model/project.ts";
import { diskSizeLimits, isDiskName } from "#model/vm/vm-disk.ts";
import type { FoundFile, VolumeOwner } from "../rules/vm-volumes.ts";
import { TRASH } from "#kinds/kind.ts";
import type { Reporter } from "./volume-changes.ts";
import { dataOf, type VolumeObject, withData } from "#kinds/declared/volume.ts";

/** Nothing can confirm the report of a node, so it must not fill the store. The next ones are listed when there is room. */
const MAXIMUM_PER_NODE = 256;
const MAXIMUM_ID_LENGTH = 64;

/**
 * The volume is in the trash. It belongs to no project if its file does not say whose it was.
 * @param known has all volumes of the cluster
 * @returns undefined if the report is refused
 */
export function planForgottenVolume(
  known: readonly VolumeObject[],
  { volumeId: id, diskSetId, sizeBytes, owner }: FoundFile,
  { nodeId, timeMs }: Reporter,
): VolumeObject | undefined {
  if (sizeBytes === undefined || !isObjectId(id) || !isDiskSetId(diskSetId)) return undefined;
  const isOfNode = (volume: VolumeObject): boolean =>
    volume.assigned?.deletion !== undefined &&
    dataOf(volume).diskSets.some((set) => set.nodeId === nodeId && set.state === "found");
  if (known.some(({ metadata }) => metadata.id === id) || known.filter(isOfNode).length >= MAXIMUM_PER_NODE)
    return undefined;
  // A file with a damaged header is listed too.
  const { minimum, maximum, multipleOf } = diskSizeLimits;
  const isPossible = sizeBytes >= minimum && sizeBytes <= maximum && sizeBytes % multipleOf === 0;
  const volume = create(VolumeSchema, {
    metadata: { id, name: id, project: TRASH, generation: 1 },
    spec: { sizeBytes: BigInt(isPossible ? sizeBytes : minimum), copies: 1 },
    assigned: {
      hasData: true,
      deletion: {
        ...(isValid(owner) ? owner : { name: `found-${id.slice(0, 8)}` }),
        time: timestampFromMs(Math.round(timeMs)),
      },
    },
  }) as VolumeObject;
  const reason = "the cluster has no record of this file, so it may be older or newer than a volume with its name";
  return withData(volume, {
    diskSets: [newDiskSet({ id: diskSetId, nodeId, ownerId: id, state: "found", reason, timeMs })],
  });
}

function isValid(owner: VolumeOwner | undefined): owner is VolumeOwner {
  return (
    owner !== undefined &&
    isDiskName(owner.name) &&
    isProjectName(owner.project) &&
    owner.projectId.length <= MAXIMUM_ID_LENGTH
  );
}
