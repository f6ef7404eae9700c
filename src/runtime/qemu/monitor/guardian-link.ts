/**
 * Keeps the runtime connected to the guardian. If the connection is lost, this finds the guardian again or starts a new
 * one, and passes on its list of guests.
 */
import type { EnsuredGuardian } from "#guardian/ensure-guardian.ts";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import { guardianExited } from "#gen/telemetry/events.ts";
import { nodeGuardianConnected, nodeGuardianExits } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { pause, withDeadline } from "#base/waiting.ts";
import type { NodeLease } from "#model/cluster/guest-lease.ts";
import { isAlive, isSameProcess } from "#process/identity.ts";
import type { Telemetry } from "#telemetry/port.ts";

export interface GuardianLink {
  /** @throws BlixardError GUARDIAN_UNAVAILABLE */
  start(): Promise<EnsuredGuardian>;
  /** The current client, or the next one while reconnecting. @throws BlixardError GUARDIAN_UNAVAILABLE */
  client(): Promise<GuardianClient>;
  /** Works like `Runtime.setLease`, also for later guardians. */
  setLease(lease: NodeLease): Promise<readonly string[]>;
  /** Works like `Runtime.leaseKey`, for the last guardian that was reached. */
  leaseKey(): string | undefined;
  /** Disconnects. A guardian without guests is asked to exit. */
  stop(): Promise<void>;
}

export interface GuardianLinkOptions {
  readonly ensure: (onExited: (guest: GuestReport) => void) => Promise<EnsuredGuardian>;
  readonly onExited: (guest: GuestReport) => void;
  /** Called after each reconnection, perhaps to another guardian, with all its guests. */
  readonly onReconnected: (client: GuardianClient, guests: readonly GuestReport[]) => void;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

const RETRY = { initialMs: 100, maximumMs: 5_000 };
// This is longer than a guardian needs to start, but short enough for callers.
const WAIT_MS = 10_000;

export function createGuardianLink(options: GuardianLinkOptions): GuardianLink {
  const { clock, telemetry } = options;
  const connected = telemetry.metrics.bind(nodeGuardianConnected, {});
  const exits = telemetry.metrics.bind(nodeGuardianExits, {});
  const stopped = new AbortController();
  let current: GuardianClient | undefined;
  let reconnecting: Promise<void> = Promise.resolve();
  let lease: NodeLease | undefined;
  let leaseKey: string | undefined;

  async function connect(): Promise<EnsuredGuardian> {
    const ensured = await options.ensure(options.onExited);
    if (stopped.signal.aborted) {
      ensured.client.close();
      throw unavailable();
    }
    // The lease is set before anyone can start a guest.
    if (lease !== undefined) await ensured.client.setNodeLease(lease);
    ({ leaseKey } = ensured.client.hello);
    current = ensured.client;
    connected.set(1);
    reconnecting = telemetry.tasks.run({ name: "guardian", signal: stopped.signal }, () =>
      reconnectAfter(ensured.client),
    ).ended;
    return ensured;
  }

  /** Waits until a connection ends, then reconnects. */
  async function reconnectAfter(client: GuardianClient): Promise<void> {
    await client.closed;
    if (stopped.signal.aborted) return;
    current = undefined;
    connected.set(0);
    let hasExited = false;
    const warning = "the guardian cannot be reached; retrying";
    const task = { name: "guardian", warning, clock, backoff: RETRY, signal: stopped.signal } as const;
    await telemetry.tasks.retry(task, async () => {
      hasExited ||= reportIfExited(client, isAlive(client.hello.identity));
      const next = await connect();
      // The kernel closes the sockets of a process before the process has ended, so a new guardian must first check
      // that.
      hasExited ||= reportIfExited(client, isSameProcess(next.client.hello.identity, client.hello.identity));
      if (!hasExited) telemetry.logger.warn("lost the connection to the guardian", describe(client));
      await tellGuests(next.client);
    });
  }

  /** If the guests cannot be listed, the connection is closed, and its follower reconnects. */
  async function tellGuests(client: GuardianClient): Promise<void> {
    try {
      options.onReconnected(client, await client.list());
    } catch (error) {
      telemetry.logger.warn("the guardian did not list its guests; reconnecting", {}, error);
      client.close();
    }
  }

  function reportIfExited(client: GuardianClient, stillRuns: boolean): boolean {
    if (stillRuns) return false;
    exits.add(1);
    telemetry.logger.event(guardianExited, "the guardian died, and its guests with it", describe(client));
    return true;
  }

  async function waitForClient(): Promise<GuardianClient> {
    await withDeadline(clock, WAIT_MS, stopped.signal, async (signal) => {
      while (current === undefined) if (!(await pause(clock, 20, signal))) return;
    });
    if (current === undefined) throw unavailable();
    return current;
  }

  return {
    start: connect,
    client: async () => current ?? waitForClient(),
    async setLease(next) {
      lease = next;
      return (current ?? (await waitForClient())).setNodeLease(next);
    },
    leaseKey: () => leaseKey,
    async stop() {
      stopped.abort();
      const client = current;
      current = undefined;
      // It refuses while guests run, as intended.
      await client?.shutdown({ force: false }).catch(() => undefined);
      client?.close();
      await reconnecting;
      connected.remove();
    },
  };
}

function describe({ hello }: GuardianClient): { readonly "process.pid": number } {
  return { "process.pid": hello.identity.pid };
}

function unavailable(): BlixardError {
  return new BlixardError("GUARDIAN_UNAVAILABLE", "the guardian of this node's guests cannot be reached", {
    hint: "See guardian/guardian.log in the node's data directory for the reason.",
  });
}
