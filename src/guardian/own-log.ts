/** The guardian's own log: JSON lines in two files with a total limit of 1 MiB. */
import { appendFileSync, renameSync, statSync } from "node:fs";
import { causeChain } from "#base/errors.ts";

/** Never throws: a full disk costs log lines, not guests. */
export type OwnLog = (message: string, details?: Readonly<Record<string, unknown>>, error?: unknown) => void;

const MAXIMUM_FILE_BYTES = 512 * 1024;

export function createOwnLog(path: string): OwnLog {
  return (message, details, cause) => {
    const error = cause === undefined ? undefined : causeChain(cause);
    const line = JSON.stringify({ time: new Date(), message, ...details, error });
    try {
      const sizeBytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
      if (sizeBytes + line.length > MAXIMUM_FILE_BYTES) renameSync(path, `${path}.1`);
      appendFileSync(path, `${line.slice(0, 4096)}\n`, { mode: 0o600 });
    } catch {
      // There is no other place to report it.
    }
  };
}
