/** Describes output that a VM's serial log lacks. */
import type { ReadVmLogResponse } from "#gen/api/blixard/v1/vm_pb.ts";

/** A line that belongs before the response's data. Empty if nothing is missing there. */
export function describeLogGap({ skippedBytes, missingNodeId }: ReadVmLogResponse): string {
  if (missingNodeId !== "")
    return `… an earlier part of the log is on node ${missingNodeId}, and appears if that node returns …\n`;
  return skippedBytes > 0n ? `… ${skippedBytes} bytes are no longer available …\n` : "";
}
