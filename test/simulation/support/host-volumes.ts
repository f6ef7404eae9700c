/** The volumes of a simulated host. It reports a guest that gets one without its last data. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createSimulatedVolumes } from "#runtime/simulated/simulated-volumes.ts";
import type { Volumes } from "#runtime/volumes.ts";
import type { HostGuest, World } from "./host-guest.ts";

export interface HostDisks {
  /** The last of the VM's writes that they contain. */
  lastWrite: number | undefined;
  isDamaged: boolean;
  /** Only a scrub notices that. */
  hasRotted?: boolean;
  /** By ID: the last write to each volume that they contain. Like a file, it stays until it is moved or replaced. */
  volumes?: Map<string, number>;
  /** The same for volumes that no guest has got here yet. */
  staged?: Map<string, number>;
}

/** What all hosts know about the content of volumes. `World.writes` has the last write to each. */
export interface VolumeLedger {
  /** By VM and write: the volumes of its disks then. Hosts send each other only the number of the write. */
  readonly history: Map<string, ReadonlyMap<string, number>>;
  /** By volume: a user has given up the writes after this one, so its next guest may lack them. */
  readonly accepted: Map<string, number>;
  /** By volume: the write with which its present VM got it. */
  readonly taken: Map<string, number>;
}

export function createVolumeLedger(): VolumeLedger {
  return { history: new Map(), accepted: new Map(), taken: new Map() };
}

interface HostParts {
  readonly world: World;
  readonly ledger: VolumeLedger;
  readonly guests: ReadonlyMap<string, HostGuest>;
  readonly disks: ReadonlyMap<string, HostDisks>;
  /** Creates them if there are none. */
  readonly disksOf: (vmId: string) => HostDisks;
  readonly violations: string[];
}

export function createHostVolumes({ world, ledger, guests, disks, disksOf, violations }: HostParts) {
  function countWrite(id: string): number {
    const next = (world.writes.get(id) ?? 0) + 1;
    world.writes.set(id, next);
    return next;
  }

  /** The content of the volume, which is among the disks from then on. */
  function adopt(own: HostDisks | undefined, volumeId: string): number | undefined {
    const staged = own?.staged?.get(volumeId);
    if (own !== undefined && staged !== undefined) {
      (own.volumes ??= new Map()).set(volumeId, staged);
      own.staged?.delete(volumeId);
      ledger.taken.set(volumeId, staged);
    }
    return own?.volumes?.get(volumeId);
  }

  /** A guest gets the volume. @throws BlixardError DISK_MISSING */
  function use(vmId: string, volumeId: string): void {
    const content = adopt(disks.get(vmId), volumeId);
    if (content === undefined) throw new BlixardError("DISK_MISSING", "a volume is missing");
    const last = world.writes.get(volumeId) ?? 0;
    if (content < (ledger.accepted.get(volumeId) ?? last)) {
      violations.push(`VM ${vmId} gets volume ${volumeId} with write ${content} of ${last}`);
    }
    ledger.accepted.delete(volumeId);
  }

  const volumes = createSimulatedVolumes({
    plugged: (vmId) => guests.get(vmId)?.volumes,
    stage: (vmId, { volume }, content) =>
      void (disksOf(vmId).staged ??= new Map()).set(volume.id, Number(content ?? 0)),
    contentOf(vmId, { volume: { id } }) {
      if (guests.get(vmId)?.volumes.has(id) === true)
        violations.push(`VM ${vmId} releases a volume that its guest has`);
      const content = adopt(disks.get(vmId), id);
      disks.get(vmId)?.volumes?.delete(id);
      return content?.toString();
    },
  });

  return {
    use,
    /** The guest writes to its disks, and to these volumes among them. */
    write(vmId: string, own: HostDisks, volumeIds: Iterable<string>): void {
      own.lastWrite = countWrite(vmId);
      for (const id of volumeIds) (own.volumes ??= new Map()).set(id, countWrite(id));
      if (own.volumes !== undefined) ledger.history.set(`${vmId} ${own.lastWrite}`, new Map(own.volumes));
    },
    /** Another host has sent the VM's disks up to this write. */
    receive(vmId: string, own: HostDisks, lastWrite: number): void {
      Object.assign(own, { lastWrite, volumes: new Map(ledger.history.get(`${vmId} ${lastWrite}`)) });
    },
    /** For one daemon. */
    portFor: (clock: Clock): Volumes => ({
      ...volumes,
      async plug(vmId, disk) {
        await clock.delay(world.random.between(0, 50));
        if (guests.get(vmId)?.volumes.has(disk.volume.id) === false) use(vmId, disk.volume.id);
        await volumes.plug(vmId, disk);
        guests.get(vmId)?.write();
      },
      async release(vmId, disk) {
        await clock.delay(world.random.between(0, 50));
        return volumes.release(vmId, disk);
      },
    }),
  };
}
