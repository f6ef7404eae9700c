/** Writes the OTLP log records of guests into the logs of their VMs. */
import { nodeVmLogDropped } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { succeeds } from "#base/waiting.ts";
import { encodeRecord } from "#model/log/log-entries.ts";
import type { LogRecord } from "#model/log/log-query.ts";
import { type LogFiles, MAXIMUM_RECORDS_BYTES } from "#runtime/log-files.ts";
import type { Metrics } from "#telemetry/port.ts";

/**
 * Records that cannot be written are counted and dropped.
 * @param clockOffsetMs the guest's clock minus the node's
 */
export type KeepRecords = (vmId: string, records: readonly LogRecord[], clockOffsetMs: number) => Promise<void>;

export function createRecordKeeper(logFiles: LogFiles, clock: Clock, metrics: Metrics): KeepRecords {
  const dropped = metrics.bind(nodeVmLogDropped, { "error.type": "not_written" });
  return async (vmId, records, clockOffsetMs) => {
    const nowMs = Math.floor(clock.now());
    let batch: string[] = [];
    let bytes = 0;

    async function write(): Promise<void> {
      if (!(await succeeds(logFiles.writeRecords(vmId, batch)))) dropped.add(bytes);
      batch = [];
      bytes = 0;
    }

    for (const record of records) {
      // No record may be newer than its frame, or a search by time would miss it.
      const timeMs = record.timeMs === 0 ? nowMs : Math.min(record.timeMs - clockOffsetMs, nowMs);
      const encoded = encodeRecord({ ...record, timeMs });
      if (bytes + Buffer.byteLength(encoded) > MAXIMUM_RECORDS_BYTES) await write();
      batch.push(encoded);
      bytes += Buffer.byteLength(encoded);
    }
    await write();
  };
}
