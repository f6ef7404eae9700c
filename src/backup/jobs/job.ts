/** Declares the context that every backup job runs in. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { Repository } from "../format/repository.ts";
import type { JobHost } from "./job-host.ts";

export interface Job {
  readonly repository: Repository;
  readonly host: JobHost;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly signal: AbortSignal;
  /** The job counts here. */
  readonly progress: { totalBytes: number; doneBytes: number };
}

/** Each takes a few times the size of a chunk in memory. */
export const CONCURRENT_CHUNKS = 8;
/** Requests without much data. */
export const CONCURRENT_REQUESTS = 32;
/** Each one may take minutes, so a check gives up after this many. */
export const MAXIMUM_READ_ERRORS = 100;
/** A prune or a scrub has the IDs of about this many chunks in memory. */
export const CHUNKS_IN_ROUND = 500_000;
