/**
 * Records where a guest's disks may differ from an earlier copy, so that the next copy on that node gets only this.
 *
 * The record begins when the guest's complete copy ends, or when it starts on disks that have a baseline. It has the ranges
 * that may have differed then, and everything that the hypervisor has tracked since. It outlives the daemon, but not the
 * guest. Wherever it is missing or in doubt, all data is compared.
 */
import { succeeds } from "#base/waiting.ts";
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { Divergence, SenderPorts } from "../ports.ts";
import { checkJobs } from "./check-jobs.ts";
import type { GuestRelay } from "./guest-relay.ts";

/** The keys name disks. Each can differ from its copy only in these ranges, and in the tracked ones. */
export type Suspects = ReadonlyMap<string, readonly ByteRange[]>;

export interface ChangeRecorder {
  /** Call this each time before the guest runs. Its writes would make an earlier baseline wrong. */
  inherit(): Promise<void>;
  /** Call this before the jobs of a complete copy end. @throws if they may have left a write out */
  begin(): Promise<void>;
  /** Call this when they have ended, and before the relay does. */
  finish(epoch: number): Promise<void>;
  /** Joins the record with that of the other host. Both must refer to the copy with this epoch. */
  join(epoch: number | undefined, other: Divergence | undefined): Promise<Suspects>;
  /** Call this when a copy has every write. */
  forget(): Promise<void>;
}

export function createChangeRecorder(
  { jobs, files }: SenderPorts,
  relay: GuestRelay,
  instanceId: string,
): ChangeRecorder {
  return {
    async inherit() {
      const baseline = await files.readBaseline();
      if (baseline?.instanceId === instanceId) return;
      if (baseline !== undefined) {
        const { epoch, suspects } = baseline;
        await succeeds(jobs.trackChanges().then(() => files.writeChanges({ instanceId, epoch, suspects })));
      }
      await files.removeBaseline();
    },
    async begin() {
      await files.writeChanges(undefined);
      await checkJobs(jobs);
      await jobs.trackChanges();
    },
    async finish(epoch) {
      const suspects = await relay.readUnconfirmed();
      if (suspects !== undefined) await files.writeChanges({ instanceId, epoch, suspects });
    },
    async join(epoch, other) {
      const own = await files.readChanges();
      if (own?.instanceId !== instanceId || own.epoch !== epoch || other?.epoch !== epoch) return new Map();
      return new Map(
        own.suspects.flatMap(({ disk, ranges }) => {
          const there = other.suspects.find((each) => each.disk === disk);
          return there === undefined ? [] : [[disk, [...ranges, ...there.ranges]]];
        }),
      );
    },
    async forget() {
      await files.writeChanges(undefined);
      await jobs.forgetChanges();
    },
  };
}
