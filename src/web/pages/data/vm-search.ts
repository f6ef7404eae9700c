/** The node searches, sorts and counts the VMs, so a page costs the browser the same with 100,000 as with 100. */
import type { SearchVmsResponse, SummarizeVmsResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmSearch } from "#view/vm-selection.ts";
import { type Polled, usePolled } from "./live-data.ts";

/** People watch a list while its VMs start. */
const INTERVAL_MS = 2_000;

/** The last answer stays until the one for a changed request has arrived. */
export function useVmSearch(request: VmSearch): Polled<SearchVmsResponse> {
  return usePolled(({ vms }, call) => vms.searchVms(request, call), {
    revision: JSON.stringify(request),
    intervalMs: INTERVAL_MS,
  });
}

export function useVmSummary(): Polled<SummarizeVmsResponse> {
  return usePolled(({ vms }, call) => vms.summarizeVms({}, call));
}
