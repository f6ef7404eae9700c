/**
 * Keeps the connections to a guest's monitor and agent open as long as the guest runs. They can fail for a while: a
 * hypervisor hangs together with its disk, or the node may open no more files.
 */
import type { Clock } from "#base/clock.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";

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
  readonly logger: Logger;
}

const RETRY = { initialMs: 1_000, maximumMs: 30_000 };
/** The first attempts usually fail because the guest has ended, and the guardian is about to report that. */
const EXPECTED_FAILURES = 3;

/**
 * For a guest that an earlier daemon started. If it does not answer now, calls to it fail until it does.
 * @returns after the first attempt
 */
export async function connectAgain(options: StayConnectedOptions): Promise<void> {
  const { machine, connect, logger } = options;
  await connect().catch((error: unknown) => {
    machine.disconnect();
    const attributes = { "blixard.vm.id": machine.vmId };
    logger.warn("a guest that an earlier daemon started does not answer; trying again", attributes, error);
  });
  void stayConnected(options);
}

/** Never rejects. Ends with the guest, or when the daemon stops. */
export async function stayConnected({ machine, connect, clock, logger }: StayConnectedOptions): Promise<void> {
  const { vmId, lifetime } = machine;
  for (let failures = 0; !lifetime.aborted;) {
    await machine.disconnected;
    if (!(await pause(clock, backoffMs(failures, RETRY), lifetime))) return;
    try {
      await connect();
      failures = 0;
    } catch (error) {
      machine.disconnect();
      failures++;
      if (failures === EXPECTED_FAILURES && !lifetime.aborted) {
        logger.warn("a guest's hypervisor does not answer; trying again", { "blixard.vm.id": vmId }, error);
      }
    }
  }
}
