/** The volumes of a simulated host. It reports a guest that gets one without its last data. */
import type { Clock } from "#base/clock.ts";
import { createSimulatedVolumes } from "#runtime/simulated/simulated-volumes.ts";
import type { Volumes } from "#runtime/volumes.ts";
import type { HostGuest, World } from "./host-guest.ts";

export interface HostDisks {
  /** The last of the VM's writes that they contain. */
  lastWrite: number | undefined;
  isDamaged: boolean;
  /** Only a scrub notices that. */
  hasRotted?: boolean;
  /** By ID: the content of volumes that no guest has got here yet. */
  staged?: Map<string, string | undefined>;
}

interface HostParts {
  readonly world: World;
  readonly guests: ReadonlyMap<string, HostGuest>;
  readonly disks: ReadonlyMap<string, HostDisks>;
  /** Creates them if there are none. */
  readonly disksOf: (vmId: string) => HostDisks;
  readonly violations: string[];
}

export function createHostVolumes({ world, guests, disks, disksOf, violations }: HostParts) {
  /** A guest gets the volume, and writes to it. Its content is the number of these writes. */
  function use(vmId: string, volumeId: string): void {
    const { staged } = disksOf(vmId);
    const last = world.writes.get(volumeId);
    if (staged?.has(volumeId) === true && Number(staged.get(volumeId) ?? 0) !== (last ?? 0)) {
      violations.push(`VM ${vmId} gets volume ${volumeId} without its last data`);
    }
    staged?.delete(volumeId);
    world.writes.set(volumeId, (last ?? 0) + 1);
  }

  const volumes = createSimulatedVolumes({
    plugged: (vmId) => guests.get(vmId)?.volumes,
    stage: (vmId, { volume }, content) => void (disksOf(vmId).staged ??= new Map()).set(volume.id, content),
    contentOf(vmId, { volume: { id } }) {
      if (guests.get(vmId)?.volumes.has(id) === true)
        violations.push(`VM ${vmId} releases a volume that its guest has`);
      const own = disks.get(vmId);
      if (own === undefined) return undefined;
      if (own.staged?.has(id) === true) return own.staged.get(id) ?? "0";
      return own.lastWrite === world.writes.get(vmId) ? String(world.writes.get(id)) : "outdated";
    },
  });

  return {
    use,
    /** For one daemon. */
    portFor: (clock: Clock): Volumes => ({
      ...volumes,
      async plug(vmId, disk) {
        await clock.delay(world.random.between(0, 50));
        guests.get(vmId)?.write();
        if (guests.has(vmId)) use(vmId, disk.volume.id);
        await volumes.plug(vmId, disk);
      },
      async release(vmId, disk) {
        await clock.delay(world.random.between(0, 50));
        return volumes.release(vmId, disk);
      },
    }),
  };
}
