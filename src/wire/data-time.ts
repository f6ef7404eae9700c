/**
 * Age of a response. A server without a quorum still returns its last known state, and a header contains its time.
 * Responses without this header are up to date, or at most a few seconds behind.
 */
export const DATA_TIME_HEADER = "blixard-data-time";
const FULL_DISK_HEADER = "blixard-full-disk";

export const FULL_DISK_HINT =
  "Free at least 256 MiB in the file system of that node's data directory. It then continues by itself.";

export function readDataTime(header: Headers): number | undefined {
  const timeMs = Date.parse(header.get(DATA_TIME_HEADER) ?? "");
  return Number.isNaN(timeMs) ? undefined : timeMs;
}

/** @param fullServerId the server that answers, if its disk is full */
export function writeDataTime(header: Headers, timeMs: number | undefined, fullServerId?: string): void {
  if (timeMs === undefined) return;
  header.set(DATA_TIME_HEADER, new Date(timeMs).toISOString());
  if (fullServerId !== undefined) header.set(FULL_DISK_HEADER, fullServerId);
}

export function forwardDataTime(from: Headers, to: Headers): void {
  writeDataTime(to, readDataTime(from), from.get(FULL_DISK_HEADER) ?? undefined);
}

/** The data of a response is old. */
export interface OldData {
  readonly timeMs: number;
  /** A clause that says why. */
  readonly cause: string;
  readonly hint: string;
}

export function readOldData(header: Headers): OldData | undefined {
  const timeMs = readDataTime(header);
  if (timeMs === undefined) return undefined;
  const nodeId = header.get(FULL_DISK_HEADER);
  if (nodeId !== null) return { timeMs, cause: `the disk of ${nodeId} is full`, hint: FULL_DISK_HINT };
  const cause = "the node cannot reach a majority of the servers";
  return { timeMs, cause, hint: "`blixard cluster status` shows the servers." };
}
