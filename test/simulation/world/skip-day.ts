/** Lets a day pass at once. Simulating its heartbeats would take minutes. */
import { TRASH_MS } from "#disks/rules/disk-set.ts";
import { measuredTimeKey } from "#store/kv/keys.ts";
import { measuredTimeCodec } from "#store/records/codecs.ts";
import { putRecord, readRecord } from "#store/writes/transaction-parts.ts";
import type { SimulatedCluster } from "./cluster.ts";

const DAY_MS = TRASH_MS + 3_600_000;

/** It counts for the periods that the leader has saved, as soon as that reads them again. */
export async function skipDay({ machines, store }: SimulatedCluster): Promise<void> {
  for (const machine of machines) machine.stepClock(DAY_MS);
  const record = (await readRecord(store, measuredTimeKey, measuredTimeCodec))?.value;
  if (record === undefined) return;
  const seconds = Object.entries(record.seconds).map(([key, before]) => [key, before + DAY_MS / 1000] as const);
  const next = { ...record, seconds: Object.fromEntries(seconds), timeMs: record.timeMs + DAY_MS };
  await store.transact({ compare: [], success: [putRecord(measuredTimeKey, measuredTimeCodec, next)] });
}
