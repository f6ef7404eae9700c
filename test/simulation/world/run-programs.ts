/** Lets time pass for the programs of `programs.ts`. */
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { versionOf } from "#kinds/declared/group/versions.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "./cluster.ts";
import { agesMs, LIFE_MS, problemOf, programOf } from "./programs.ts";

const STEP_MS = 1000;
const REQUESTS_PER_STEP = 10;

/**
 * From now on, programs get requests, and nodes repeat their checks.
 * @returns a function after which only canaries crash. A user may have promoted such a version, which would never settle
 */
export function runPrograms(cluster: SimulatedCluster): () => void {
  const { scheduler, machines } = cluster;
  let isCalm = false;
  scheduler.after(0, function step(): void {
    for (const { host, daemon } of machines) {
      for (const guest of host.guests.values().toArray()) {
        const program = programOf(guest.request.spec.commandLine);
        if (program === undefined || guest.state !== "ready") continue;
        const ageMs = (agesMs.get(guest) ?? 0) + STEP_MS;
        agesMs.set(guest, ageMs);
        const failures = program === "fails-requests" ? REQUESTS_PER_STEP / 5 : 0;
        if (problemOf(guest) === "")
          daemon?.memberCounts.counterOf(guest.vmId, "edge").add(REQUESTS_PER_STEP, failures, 5);
        if (program === "finishes") guest.end("completed");
        if (program === "crashes" && ageMs >= LIFE_MS && (!isCalm || isCanary(cluster, guest)))
          guest.end("program_failed");
      }
      daemon?.repeatChecks();
    }
    scheduler.after(STEP_MS, step);
  });
  return () => void (isCalm = true);
}

function isCanary(cluster: SimulatedCluster, { vmId }: SimulatedGuest): boolean {
  const { id = "", version = 0 } = cluster.view().vm(vmId)?.intent.owner ?? {};
  return versionOf(cluster.view().objectById(groupKind, id) ?? {}, version)?.release?.state === ReleaseState.CANARY;
}
