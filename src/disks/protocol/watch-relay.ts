/** Looks after the relay for one copy: restarts it, gets tickets for it, and finds out how long writes wait. */
import type { Clock } from "#base/clock.ts";
import { causeChain } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { backoffMs } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { MachineEvent } from "#runtime/runtime.ts";
import type { RelayLink, RelayStatus } from "../ports.ts";
import type { DriveTrouble } from "../rules/copy-drive.ts";
import { COPY_LEASE_MS } from "../rules/copy-lease.ts";
import { openCopySession } from "./copy-session.ts";
import type { GuestRelay } from "./guest-relay.ts";
import { createStallMeter } from "./stall-meter.ts";

export interface RelayWatch {
  /** Writes have been waiting, or the relay has been away, for this long. It is 0 if neither applies. */
  readonly waitingMs: number;
  /** The copy's drive has refused a write. */
  readonly refusal: DriveTrouble | undefined;
  /** That drive has held writes up for this long, while its host answered (`stall-meter.ts`). */
  readonly stalledMs: number;
  /** The guest does not wait for this copy. */
  readonly isFilling: boolean;
  /** The other host has been silent for this long. A guest that has its lease from there may be frozen. */
  readonly silentMs: number;
  /** The other host is not merely slow: its kernel is silent, or its servers have ended and no daemon starts new ones. */
  readonly isGone: boolean;
  /** It has a connection for each disk. */
  readonly isConnected: boolean;
  /** Explains why a connection is missing. It may be empty. */
  readonly problem: string;
  /** The servers have just ended, so it is worth asking at once. */
  hurry(): void;
}

interface RelayWatchOptions {
  readonly route: CopyRoute;
  readonly relay: GuestRelay;
  readonly report: (event: MachineEvent & { readonly kind: "copy_waited" }) => void;
  readonly clock: Clock;
  readonly vmId: string;
  readonly tasks: Tasks;
}

const POLL_MS = 200;
const CONNECTING_POLL_MS = 10;
const TICKET_TIMEOUT_MS = 10_000;
const RETRY = { initialMs: 50, maximumMs: 1_000 };

/** Continues until the signal is aborted. */
export function watchRelay(options: RelayWatchOptions, signal: AbortSignal): RelayWatch {
  const { route, relay, clock, vmId, tasks } = options;
  const onWait = (wait: RelayStatus["waits"][number]): void =>
    options.report({ kind: "copy_waited", ...wait, copy: route });
  const task = { name: "disk_copy", vmId, signal } as const;
  const wake = createWakeSignal(clock);
  let status: RelayStatus | undefined;
  /** The relay last answered at this time. */
  let statusAtMs = clock.monotonicMs();
  let connectedAtMs = statusAtMs;
  /** Explains why the last request for tickets has failed. */
  let problem = "";
  const measureStall = createStallMeter();
  let stalledMs = 0;
  let attempts = 0;
  let retryAtMs = 0;
  let isAsking = false;

  async function getTickets(link: RelayLink, disks: RelayStatus["needTickets"]): Promise<void> {
    isAsking = true;
    using session = openCopySession(route, clock, signal);
    try {
      for (const { name: disk, sizeBytes } of disks) {
        const { ticket } = await session.ask({ kind: "ticket", disk, sizeBytes }, { timeoutMs: TICKET_TIMEOUT_MS });
        if (ticket !== undefined) await link.connect(route.epoch, disk, { ...ticket, host: route.host });
      }
      problem = "";
    } catch (error) {
      problem = causeChain(error).at(-1) ?? "";
    } finally {
      retryAtMs = clock.monotonicMs() + backoffMs(attempts++, RETRY);
      isAsking = false;
      wake.wake();
    }
  }

  async function follow(): Promise<void> {
    const mayAsk = !isAsking && clock.monotonicMs() >= retryAtMs;
    const link = await relay.openWithCopies(signal);
    status = await link.status(route.epoch);
    statusAtMs = clock.monotonicMs();
    stalledMs = measureStall(status, statusAtMs);
    if (status.isConnected) [connectedAtMs, problem] = [statusAtMs, ""];
    for (const wait of status.waits) onWait(wait);
    // A program may give up, and send its span, before the write completes.
    if (status.waitingMs >= POLL_MS && status.isFilling !== true)
      onWait({ startTimeMs: clock.now() - status.waitingMs, timeMs: clock.now() });
    if (status.isConnected && status.waitingMs < POLL_MS) attempts = 0;
    // The other host may hang, and the waits must still be measured.
    const { needTickets } = status;
    if (mayAsk && needTickets.length > 0) tasks.run(task, () => getTickets(link, needTickets));
  }

  const following = tasks.repeat({ ...task, clock, backoff: POLL_MS, wake }, async () => {
    await follow().catch((error: unknown) => {
      status = undefined;
      throw error;
    });
    return status?.isConnected === false && attempts <= 1 ? CONNECTING_POLL_MS : POLL_MS;
  });
  following.start();

  return {
    get waitingMs() {
      const silenceMs = clock.monotonicMs() - statusAtMs;
      return status === undefined ? silenceMs : status.waitingMs;
    },
    get refusal() {
      return status?.refusal;
    },
    get stalledMs() {
      return stalledMs;
    },
    get isFilling() {
      return status?.isFilling === true;
    },
    get silentMs() {
      return status?.lease?.silentMs ?? statusAtMs - connectedAtMs;
    },
    get isGone() {
      const { isHostSilent = false, connection, silentMs = 0 } = status?.lease ?? {};
      return isHostSilent || (connection === "closed" && silentMs >= COPY_LEASE_MS && problem !== "");
    },
    get isConnected() {
      return status?.isConnected === true;
    },
    get problem() {
      return status === undefined ? "the process that sends them does not answer" : problem || status.problem;
    },
    hurry() {
      attempts = retryAtMs = 0;
      wake.wake();
    },
  };
}
