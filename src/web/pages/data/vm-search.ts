/** The node searches, sorts and counts the VMs, so a page costs the browser the same with 100,000 as with 100. */
import type { SearchVmsResponse, SummarizeVmsResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmSearch } from "#view/vm-selection.ts";
import { type Polled, usePolled } from "./live-data.ts";

/** People watch a list while its VMs start. */
const INTERVAL_MS = 2_000;

export interface FoundVms extends SearchVmsResponse {
  /** This request has found them. */
  readonly request: VmSearch;
}

/**
 * The last answer stays until the one for a changed subject has arrived. If that fails, no VMs are shown, because they
 * would seem to match.
 */
export function useVmSearch<Subject>(subject: Subject, toRequest: (subject: Subject) => VmSearch): Polled<FoundVms> {
  const revision = JSON.stringify(subject);
  const found = usePolled(
    async ({ vms }, call) => {
      const request = toRequest(subject);
      return { ...(await vms.searchVms(request, call)), request, revision };
    },
    { revision, intervalMs: INTERVAL_MS },
  );
  return found.failure !== undefined && found.value?.revision !== revision ? { ...found, value: undefined } : found;
}

export function useVmSummary(): Polled<SummarizeVmsResponse> {
  return usePolled(({ vms }, call) => vms.summarizeVms({}, call));
}
