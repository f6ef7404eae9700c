/** Waits until the other host is ready for a new copy of a guest's disks. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { pause, withDeadline } from "#base/waiting.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import { openCopySession } from "./copy-session.ts";

interface Sender {
  readonly vmId: string;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const POLL_MS = 200;
/** The other host refuses until it has its files. For this long, that is no failure. */
const USUAL_WAIT_MS = 60_000;
/** It may first have to download the image, and to clone its older disks. */
const MAXIMUM_WAIT_MS = 2 * 3_600_000;
const RETRY_MS = 1_000;

/**
 * Resolves with an open session when the other host has its files, and nobody else writes to them.
 * @throws the reason of `signal`, or an error after two hours
 */
export async function awaitCopy(route: CopyRoute, { vmId, clock, tasks }: Sender, signal: AbortSignal) {
  async function reset() {
    // A request that fails closes its session.
    const session = openCopySession(route, clock, signal);
    const { disks = [], continued } = await session.ask({ kind: "reset" });
    return { session, copied: disks, continued };
  }

  const untilMs = clock.monotonicMs() + USUAL_WAIT_MS;
  while (clock.monotonicMs() < untilMs && !signal.aborted) {
    const ready = await reset().catch(() => undefined);
    if (ready !== undefined) return ready;
    await pause(clock, POLL_MS, signal);
  }
  const warning = `${route.nodeId} is not yet ready for the copy of a VM's disks; it may still download the image`;
  return withDeadline(clock, MAXIMUM_WAIT_MS, signal, (over) =>
    tasks.retry({ name: "disk_copy", vmId, warning, clock, backoff: RETRY_MS, signal: over }, reset),
  );
}
