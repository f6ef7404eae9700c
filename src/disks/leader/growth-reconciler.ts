/**
 * Asks the guests how full their volumes are, and makes those with a maximum size larger in time. It asks like a user, so
 * the same quotas apply, and the volume's history shows the change. It needs no term, because the request holds only for
 * the generation that it was planned with.
 */
import { create } from "@bufbuild/protobuf";
import { VolumeSpecSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { nothingDone, outcomeOf, planEach, type ReconcilePass, type Reconciler } from "#control/loop/reconciler.ts";
import type { ObjectAdmission } from "#control/objects/object-admission.ts";
import { freeBytesAround, userOf, volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { findQuotas } from "#store/cache/check-quota.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Logger } from "#telemetry/port.ts";
import { type DiskUse, isFilling, planGrownSize } from "../rules/volume-growth.ts";

export interface GrowthPorts {
  /** The key is the ID of a VM. Guests that do not answer are left out. */
  readonly measureDisks: (vmIds: readonly string[]) => Promise<ReadonlyMap<string, readonly DiskUse[]>>;
  readonly objects: Pick<ObjectAdmission, "update">;
}

export interface GrowthReconcilerOptions {
  /** Returns undefined while the server starts. */
  readonly ports: () => GrowthPorts | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

const INTERVAL_MS = 5_000;
const CALLER = "the cluster, because the volume was filling";

export function createGrowthReconciler({ ports, clock, logger }: GrowthReconcilerOptions): Reconciler {
  let dueMs = 0;
  /** The log has said that these volumes cannot grow. */
  let refusedIds = new Set<string>();

  /** Returns why the volume has not grown. */
  async function grow(
    volume: VolumeObject,
    { view, term }: ReconcilePass,
    { objects }: GrowthPorts,
  ): Promise<string | undefined> {
    const { id, project, generation } = volume.metadata;
    const sizeBytes = Number(volume.spec.sizeBytes);
    const { roomBytes, reason } = findRoom(view(), volume);
    const grownBytes = planGrownSize({ sizeBytes, maximumBytes: Number(volume.spec.maxSizeBytes), roomBytes });
    if (grownBytes === sizeBytes) return reason;
    const spec = create(VolumeSpecSchema, { sizeBytes: BigInt(grownBytes) });
    try {
      await objects.update(volumeKind, { name: id, project, generation, spec, caller: CALLER }, term.signal);
    } catch (error) {
      if (error instanceof BlixardError && error.fault === "user") return error.message;
      throw error;
    }
    logger.info(`volume ${volume.metadata.name} grows to ${approximateSize(grownBytes)}`, attributesOf(volume));
    return undefined;
  }

  return {
    name: "growth",
    async reconcile(pass) {
      if (clock.monotonicMs() < dueMs) return nothingDone;
      dueMs = clock.monotonicMs() + INTERVAL_MS;
      const connected = ports();
      if (connected === undefined) return nothingDone;
      const refused = new Set<string>();
      let grown = 0;
      for (const volume of await findFilling(pass, connected)) {
        const { id, name } = volume.metadata;
        const refusal = await grow(volume, pass, connected);
        if (refusal === undefined) grown++;
        else refused.add(id);
        if (refusal !== undefined && !refusedIds.has(id))
          logger.warn(`volume ${name} is filling, and cannot grow: ${refusal}`, attributesOf(volume));
      }
      refusedIds = refused;
      // Admission has waited for the cache.
      return outcomeOf(undefined, { grown });
    },
    lookAgainAfterMs: () => Math.max(1, dueMs - clock.monotonicMs()),
  };
}

/** Only a file system that the guest has mounted for Blixard grows with its disk. */
async function findFilling(pass: ReconcilePass, { measureDisks }: GrowthPorts): Promise<readonly VolumeObject[]> {
  const growing = pass
    .view()
    .objects(volumeKind)
    .filter(({ spec }) => spec.maxSizeBytes > spec.sizeBytes);
  const mounted = await planEach(pass, growing.toArray(), (volume) => {
    const { vm, disk } = userOf(pass.view(), volume) ?? {};
    if (vm === undefined || disk?.volume.state !== "attached" || vm.status.state === "stopped") return [];
    return disk.path !== undefined ? { volume, vmId: vm.intent.id, diskName: disk.name } : [];
  });
  if (mounted.length === 0) return [];
  const readings = await measureDisks([...new Set(mounted.map(({ vmId }) => vmId))]);
  return mounted.flatMap(({ volume, vmId, diskName }) => {
    const use = readings.get(vmId)?.find(({ name }) => name === diskName);
    return use !== undefined && isFilling(use, Number(volume.spec.sizeBytes)) ? volume : [];
  });
}

/** Returns the tightest limit. Every copy counts towards the quota. */
function findRoom(view: StoreView, volume: VolumeObject): { readonly roomBytes: number; readonly reason: string } {
  const { project } = volume.metadata;
  const { diskBytes: quotaBytes = Infinity } = findQuotas(view, project);
  const ofQuota = {
    roomBytes: (quotaBytes - view.usageOf(project).diskBytes) / volume.spec.copies,
    reason: `project ${project} has used up its quota for disk space`,
  };
  return freeBytesAround(view, volume)
    .map(([nodeId, roomBytes]) => ({ roomBytes, reason: `${nodeId} has no room` }))
    .reduce((tightest, each) => (each.roomBytes < tightest.roomBytes ? each : tightest), ofQuota);
}

function attributesOf({ metadata: { name, project } }: VolumeObject) {
  return { "blixard.volume.name": name, "blixard.project.name": project };
}
