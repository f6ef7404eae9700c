/** The guardian's own log: JSON lines in two files with a total limit of 1 MiB. */
import { causeChain } from "#base/errors.ts";
import { type LogFile, openLogFile } from "#process/log-file.ts";

/** It neither throws nor waits: a drive that is full or hangs must not keep the guardian from freezing the next guest. */
export type OwnLog = (message: string, details?: Readonly<Record<string, unknown>>, error?: unknown) => void;

const MAXIMUM_FILE_BYTES = 512 * 1024;

export function createOwnLog(path: string): { readonly log: OwnLog; readonly flushed: LogFile["flushed"] } {
  const file = openLogFile(path, MAXIMUM_FILE_BYTES);
  return {
    log(message, details, cause) {
      const error = cause === undefined ? undefined : causeChain(cause);
      const line = JSON.stringify({ time: new Date(), message, ...details, error });
      file.append(Buffer.from(`${line.slice(0, 4096)}\n`));
    },
    flushed: () => file.flushed(),
  };
}
