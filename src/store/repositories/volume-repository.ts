/** Stores what nodes report about the data of volumes. */
import { planForgottenVolume } from "#disks/volumes/forgotten-volume.ts";
import { nameOf, type ObjectName } from "#kinds/kind.ts";
import { followFileReport, followVmReport, type Reporter } from "#disks/volumes/volume-changes.ts";
import { volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { type FoundFile, isAboutVm, type VolumeChange } from "#disks/rules/vm-volumes.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { objectKey, objectPrefix } from "../kv/keys.ts";
import { objectCodec } from "../records/codecs.ts";
import type { Versioned } from "../records/record-codec.ts";
import { toVolumeWrite } from "../writes/placement-write.ts";
import { putRecord, readRecord } from "../writes/transaction-parts.ts";
import { createPlacementRepository } from "./placement-repository.ts";

export interface VolumeRepository {
  /** Resolves with whether the node may act on the change. Repeating it has no further effect. @throws BlixardError STORE_* */
  change(volume: ObjectName | undefined, change: VolumeChange, reporter: Reporter): Promise<boolean>;
}

export function createVolumeRepository(store: KeyValueStore): VolumeRepository {
  const placements = createPlacementRepository(store);

  async function read(
    name: ObjectName | undefined,
    { volumeId }: VolumeChange,
  ): Promise<Versioned<VolumeObject> | undefined> {
    const volume = name && (await readRecord(store, objectKey(name), objectCodec(volumeKind)));
    return volume?.value.metadata.id === volumeId ? volume : undefined;
  }

  /** The key of a volume has its name, so only all records show that none has this ID. A cache may be behind. */
  function addForgotten(file: FoundFile, reporter: Reporter): Promise<boolean> {
    const prefix = objectPrefix(volumeKind.name);
    const codec = objectCodec(volumeKind);
    return settle(`record volume ${file.volumeId}`, async () => {
      const { entries, revision } = await store.range(prefix);
      const volume = planForgottenVolume(
        entries.map((entry) => codec.decode(entry).value),
        file,
        reporter,
      );
      if (volume === undefined) return { value: false };
      const compare = [{ kind: "prefixNotNewer", prefix, than: revision } as const];
      const success = [putRecord(objectKey(nameOf(volumeKind, volume)), codec, volume)];
      return (await store.transact({ compare, success })).succeeded ? { value: true } : undefined;
    });
  }

  return {
    async change(name, change, reporter) {
      if (change.kind === "found" && name === undefined) return addForgotten(change, reporter);
      if (isAboutVm(change)) {
        const changed = await placements.change(change.vmId, async (placement, { vm }) => {
          const before = await read(name, change);
          const next = followVmReport({ volume: before?.value, intent: vm.value, placement }, change, reporter);
          const volumes = before === undefined ? [] : [{ before, after: next?.volume }];
          return next && { placement: next.placement, volumes, timeMs: reporter.timeMs };
        });
        return changed !== undefined;
      }
      return settle(`change volume ${change.volumeId}`, async () => {
        const before = await read(name, change);
        const after = before && followFileReport(before.value, change, reporter);
        if (before === undefined || after === undefined) return { value: false };
        const { compare, operations } = toVolumeWrite({ before, after });
        return (await store.transact({ compare, success: operations })).succeeded ? { value: true } : undefined;
      });
    },
  };
}
