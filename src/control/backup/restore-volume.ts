/** Restores one volume without a VM: the volume is created empty, a node writes a file, and the volume gets that file. */
import { BlixardError } from "#base/errors.ts";
import { dataOf, userOf, withData } from "#kinds/declared/volume.ts";
import { isGone } from "#model/cluster/node.ts";
import { newDiskSetId } from "#disks/rules/disk-set.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { placementSnapshot } from "../scheduler/placement-snapshot.ts";
import { findVolume, hasData, requireVolume, withFile } from "./detached-volumes.ts";
import { type JobRun, report, transfer } from "./job-run.ts";
import type { RestoreJob } from "./plan-restore.ts";
import { changeVolume, createdVolumes } from "./restored-volumes.ts";

export async function fillVolume(run: JobRun, { project, restore }: RestoreJob): Promise<void> {
  const id = createdVolumes(run)[0]?.metadata.id ?? "";
  const volume = requireVolume(run.cache.snapshot(), project, id);
  const { sizeBytes } = volume.spec;
  const nodeId = restore.nodeId || chooseNode(run.cache.snapshot(), Number(sizeBytes));
  await report(run, { restore: { ...restore, nodeId } });
  // Nodes delete only the files that the store knows, so the record comes first.
  await recordFile(run, id, nodeId, "receiving");
  const [part = ""] = Object.keys(restore.volumes);
  const place = {
    nodeId,
    fields: { volume: { id, diskSetId: diskSetIdOf(run), part, sizeBytes } },
    hasLeft(view: StoreView): boolean {
      requireVolume(view, project, id);
      if (isGone(view.node(nodeId)))
        throw new BlixardError("VM_STATE_CONFLICT", `${nodeId} was removed`, { hint: "Restore the volume again." });
      return view.node(nodeId)?.alive !== true;
    },
  };
  if (!hasData(volume)) {
    await transfer(run, {
      subject: `volume ${volume.metadata.name}`,
      findPlace: (view) => (place.hasLeft(view) ? undefined : place),
      statusOf: () => ({ state: "unavailable", message: `${nodeId} does not answer` }),
    });
  }
  await recordFile(run, id, nodeId, "current");
}

async function recordFile(
  run: JobRun,
  volumeId: string,
  nodeId: string,
  state: "receiving" | "current",
): Promise<void> {
  await changeVolume(run, volumeId, state === "current" ? "fill" : "prepare", (view, volume) => {
    if (hasData(volume) || userOf(view, volume) !== undefined)
      throw new BlixardError("OBJECT_IN_USE", `a VM has taken volume ${volume.metadata.name} before it had its data`);
    // The policies that stood for the replaced volume stand for this one.
    const replaced = findVolume(view, run.job.project, run.job.restore?.replaced[0]?.id ?? "");
    const heir = replaced === undefined ? volume : withData(volume, { lastVmLabels: dataOf(replaced).lastVmLabels });
    return withFile(heir, { nodeId, id: diskSetIdOf(run), timeMs: run.clock.now() }, state);
  });
}

function diskSetIdOf({ job }: JobRun): string {
  return newDiskSetId(job.id, timeFromMessage(job.created?.time));
}

/** @throws BlixardError RESOURCES_EXHAUSTED */
function chooseNode(view: StoreView, sizeBytes: number): string {
  const [emptiest] = placementSnapshot(view, [], Number.POSITIVE_INFINITY)
    .nodes.filter(({ alive, cordoned }) => alive && !cordoned)
    .map(({ id, capacity, allocated }) => ({ id, freeBytes: capacity.diskBytes - allocated.diskBytes }))
    .toSorted((left, right) => right.freeBytes - left.freeBytes);
  if (emptiest !== undefined && emptiest.freeBytes >= sizeBytes) return emptiest.id;
  throw new BlixardError("RESOURCES_EXHAUSTED", "no node has room for the volume", {
    hint: "Make room or add a node, and try again.",
  });
}
