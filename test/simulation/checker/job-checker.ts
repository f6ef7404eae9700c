/** Checks on the hosts that each run of a job boots at most one guest, and that the runs of a job do not overlap. */
import { jobKind } from "#kinds/declared/job/job.ts";
import type { SimulatedCluster } from "../world/cluster.ts";

export function checkJobs(cluster: SimulatedCluster): void {
  const { history, machines } = cluster;
  const started = new Set<string>();
  const jobOfVm = new Map<string, string>();
  cluster.observers.add({
    onHostEvent(_machine, event) {
      if (event.kind !== "disks_opened" || event.how !== "boot") return;
      const { vmId } = event;
      const owner = cluster.view().vm(vmId)?.intent.owner;
      if (owner?.kind !== jobKind.name) return;
      if (jobOfVm.has(vmId)) history.violate(`VM ${vmId} of job ${owner.name} has booted twice`, vmId);
      jobOfVm.set(vmId, owner.id);
      // A recovered store has forgotten runs, and uses their numbers again.
      if (cluster.wasRecovered) return;
      const run = cluster.view().objectById(jobKind, owner.id)?.assigned?.runs[0];
      const release = run?.number === owner.version && run.retry === 0 ? run.release : undefined;
      const purpose = release ? `version ${release.version} of group ${release.groupId}` : `run ${owner.version}`;
      if (started.has(`${owner.id} ${purpose}`)) history.violate(`job ${owner.name} runs twice for ${purpose}`, vmId);
      started.add(`${owner.id} ${purpose}`);
      const guests = machines.flatMap(({ host }) => [...host.guests.values()]);
      const other = guests.find(
        (each) => each.vmId !== vmId && jobOfVm.get(each.vmId) === owner.id && each.state === "ready",
      );
      if (other !== undefined) history.violate(`job ${owner.name} runs in VMs ${other.vmId} and ${vmId} at once`, vmId);
    },
  });
}
