/** The drive of a simulated host. The writes of guests, of the servers of copies and of the daemon all ask it. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { DriveError } from "#runtime/runtime.ts";
import type { DriveState } from "#runtime/simulated/simulated-host.ts";

/** A drive that crawls takes this long for each write, by default. */
export const CRAWL_MS = 15_000;
/** A write that waits for the drive looks this often whether it may go on. */
const POLL_MS = 250;

export const NO_SPACE: DriveError = { reason: "disk_full", message: "No space left on device" };
const IO_ERROR: DriveError = { reason: "disk_error", message: "Input/output error" };

export class Drive {
  state: DriveState = "well";
  crawlMs = CRAWL_MS;

  /** A write that needs space gets this error. */
  get writeError(): DriveError | undefined {
    if (this.state === "failing") return IO_ERROR;
    return this.state === "full" ? NO_SPACE : undefined;
  }

  /** Says whether a write that has waited for this long has to wait on. */
  delays(waitedMs = 0): boolean {
    return this.state === "hanging" || (this.state === "crawling" && waitedMs < this.crawlMs);
  }

  /** Resolves when the drive gets round to a write that begins now. */
  async awaitTurn(clock: Clock, signal?: AbortSignal): Promise<void> {
    for (let waitedMs = 0; this.delays(waitedMs); waitedMs += POLL_MS) await clock.delay(POLL_MS, signal);
  }
}

/** Returns the error that the daemon gets for a failed write. */
export function storageErrorOf({ reason, message }: DriveError): BlixardError {
  if (reason === "disk_full") return new BlixardError("DISK_FULL", "the simulated disk is full");
  return new BlixardError("DATA_DIRECTORY_UNUSABLE", `the simulated disk cannot be used: ${message}`);
}
