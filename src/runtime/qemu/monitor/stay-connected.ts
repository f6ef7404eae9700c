/**
 * Keeps the connections to a guest's monitor and agent open as long as the guest runs. They can fail for a while: a
 * hypervisor hangs together with its disk, or the node may open no more files.
 */
import type { Clock } from "#base/clock.ts";
import type { Telemetry } from "#telemetry/port.ts";

export interface ConnectedGuest {
  readonly vmId: string;
  /** Resolves when a channel is closed. */
  readonly disconnected: Promise<void>;
  disconnect(): void;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
}

export interface StayConnectedOptions {
  readonly machine: ConnectedGuest;
  readonly connect: () => Promise<void>;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, "logger" | "tasks">;
}

const FIRST_DELAY_MS = 1_000;
const RETRY = { initialMs: 2_000, maximumMs: 30_000 };
/** The first attempts usually fail because the guest has ended, and the guardian is about to report that. */
const EXPECTED_FAILURES = 2;

/**
 * Connects to a guest that an earlier daemon started. If it does not answer now, calls to it fail until it does.
 * @returns after the first attempt
 */
export async function connectAgain(options: StayConnectedOptions): Promise<void> {
  const { machine, connect, telemetry } = options;
  await connect().catch((error: unknown) => {
    machine.disconnect();
    const attributes = { "blixard.vm.id": machine.vmId };
    telemetry.logger.warn("a guest that an earlier daemon started does not answer; trying again", attributes, error);
  });
  stayConnected(options);
}

/** Ends with the guest, or when the daemon stops. */
export function stayConnected({ machine, connect, clock, telemetry }: StayConnectedOptions): void {
  const { vmId, lifetime: signal } = machine;
  const warning = "a guest's hypervisor does not answer; trying again";
  const task = { name: "hypervisor", vmId, warning, toleratedFailures: EXPECTED_FAILURES, signal } as const;
  const reconnect = (): Promise<void> =>
    connect().catch((error: unknown) => {
      machine.disconnect();
      throw error;
    });
  telemetry.tasks.run(task, async () => {
    for (;;) {
      await machine.disconnected;
      await clock.delay(FIRST_DELAY_MS, signal);
      await telemetry.tasks.retry({ ...task, clock, backoff: RETRY }, reconnect);
    }
  });
}
