/** How requests change what the checkers expect of disks. Each function is called before its request is sent. */
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import type { LedgerDisk, Permit } from "../checker/ledger.ts";
import type { Outcome } from "./calls.ts";

type OnOutcome = (outcome: Pick<Outcome, "kind">) => void;

/** Guests may find earlier content on these disks. */
export function allowGoingBack(disks: readonly LedgerDisk[]): OnOutcome {
  return allow(disks, (disk) => ({ accepts: (content) => disk.past.has(content) }));
}

/** Guests may find an empty root disk, or the earlier one again if their release has failed. */
export function allowNewRoot(disks: readonly LedgerDisk[]): OnOutcome {
  return allow(disks, (disk) => ({ accepts: (content) => content === EMPTY || disk.past.has(content) }));
}

export function allow(disks: readonly LedgerDisk[], permitFor: (disk: LedgerDisk) => Permit): OnOutcome {
  const permits = disks.map((disk) => [disk, permitFor(disk)] as const);
  for (const [disk, permit] of permits) disk.permits.add(permit);
  return ({ kind }) => {
    for (const [disk, permit] of permits) {
      if (kind === "refused") disk.permits.delete(permit);
      else disk.protectedSince = undefined;
      permit.isDone = kind === "done";
    }
  };
}

/** The cluster may delete these disks. */
export function giveUp(disks: readonly LedgerDisk[]): OnOutcome {
  const end = allow(disks, () => ({ accepts: () => false }));
  return (outcome) => {
    end(outcome);
    if (outcome.kind !== "refused") for (const disk of disks) disk.isGivenUp = true;
  };
}

/** The user deletes a version of these disks, which may be the only good one, and accepts a guest that is silent. */
export function acceptRisk(disks: readonly LedgerDisk[]): OnOutcome {
  return allow(disks, () => ({ accepts: () => false, awaitsWrite: true }));
}
