/**
 * Records what a guest changes after its complete copy has ended, so that the next copy on that node gets only this.
 *
 * The record has two parts: the writes that the relay has let succeed without the copy, and everything that the hypervisor
 * has tracked since a moment before the last of them. It outlives the daemon, but not the guest. Wherever it is missing or
 * in doubt, all data is compared.
 */
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { SenderPorts } from "../ports.ts";
import { checkJobs } from "./check-jobs.ts";
import type { GuestRelay } from "./guest-relay.ts";

/** The keys are the names of the disks that have a record, and the values the relay's part of it. */
export type UnconfirmedWrites = ReadonlyMap<string, readonly ByteRange[]>;

export interface ChangeRecorder {
  /** Call this before the jobs of a complete copy end. @throws if they may have left a write out */
  begin(): Promise<void>;
  /** Call this when they have ended, and before the relay does. */
  finish(epoch: number): Promise<void>;
  /** Returns the record for these disks. Undefined: there is none of what has changed since this copy. */
  read(epoch: number | undefined, disks: readonly string[]): Promise<UnconfirmedWrites | undefined>;
  /** Call this before another copy is complete. */
  forget(): Promise<void>;
}

export function createChangeRecorder(
  { jobs, files }: SenderPorts,
  relay: GuestRelay,
  instanceId: string,
): ChangeRecorder {
  return {
    async begin() {
      await files.writeChanges(undefined);
      await checkJobs(jobs);
      await jobs.trackChanges();
    },
    async finish(epoch) {
      const unconfirmed = await relay.readUnconfirmed();
      if (unconfirmed !== undefined) await files.writeChanges({ instanceId, epoch, unconfirmed });
    },
    async read(epoch, disks) {
      const record = await files.readChanges();
      if (record?.instanceId !== instanceId || record.epoch !== epoch) return undefined;
      return new Map(
        record.unconfirmed.filter(({ disk }) => disks.includes(disk)).map(({ disk, ranges }) => [disk, ranges]),
      );
    },
    async forget() {
      await files.writeChanges(undefined);
      await jobs.forgetChanges();
    },
  };
}
