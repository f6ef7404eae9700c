/**
 * Connects a machine with Blixard's agent in its guest, also after a lost connection. Without an agent, requests have no
 * effect. The programs of a guest from a template only run when the agent has renewed the guest's identity.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { succeeds } from "#base/waiting.ts";
import type { GuestBoot } from "../../runtime.ts";
import { createGuestAgent, type GuestAgent, type GuestLimits, type GuestMemory } from "./guest-agent.ts";
import { createGuestIdentity, describeContinuation } from "./guest-identity.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

export interface AgentLink {
  /** The agent as the latest connection reaches it. Undefined before the first connection. */
  readonly current: GuestAgent | undefined;
  /** For a guest from a template: resolves when the first attempt to renew its identity has ended. */
  readonly renewed: Promise<void>;
  connect(stream: Duplex): void;
  /** Asks the guest to report that it is ready. A guest from a template gets its identity before. */
  greet(): void;
  /** The clock of a halted guest stops. */
  correctClock(): void;
  /** Whether the guest has accepted. Never rejects. */
  powerOff(timeoutMs: number): Promise<boolean>;
  memory(): Promise<GuestMemory | undefined>;
}

export interface AgentLinkOptions {
  readonly vmId: string;
  readonly note: InstanceNote;
  /** Identifies requests of this daemon. */
  readonly session: string;
  readonly limits: GuestLimits;
  readonly clock: Clock;
  readonly readiness: { readonly isReady: boolean };
  /** Time at which the virtual CPUs started. Unix time in ms. */
  readonly beginTimeMs: () => number;
  /** The guest cannot answer. */
  readonly isHalted: () => boolean;
  /** The agent says that the guest is ready. A guest from a template has its own identity then. */
  readonly onReport: (boot: GuestBoot) => void;
  /** The agent refused the new identity. */
  readonly onRenewalFailed: (error: unknown) => void;
  readonly warn: (message: string, error: unknown) => void;
}

// An agent answers quickly. The guest gets the remaining time to shut down.
const ANSWER_MS = 2_000;
// The last part of a stop timeout is for the guest to write its data to the disks, after it has killed its program.
const SYNC_MS = 3_000;
const STATS_TIMEOUT_MS = 1_000;
// Without KVM, the first answer costs a guest from a template almost as much CPU time as its start, because QEMU must
// translate the agent's code again. The starts of other VMs come first.
const FIRST_STATS_SECONDS = 10;

export function createAgentLink(options: AgentLinkOptions): AgentLink {
  const { vmId, note, clock, readiness, isHalted } = options;
  const { machine } = note;
  const saved = machine?.plan.memory?.kind;
  const renewed = Promise.withResolvers<void>();
  let agent: GuestAgent | undefined;

  const bootTimes = (): Pick<GuestBoot, "hypervisorStartTimeMs" | "receivedTimeMs"> => ({
    hypervisorStartTimeMs: options.beginTimeMs(),
    receivedTimeMs: clock.now(),
  });

  /** Never rejects. */
  async function renewIdentity(): Promise<void> {
    if (agent === undefined || machine === undefined) return;
    const used = agent;
    const identity = createGuestIdentity(vmId, machine.plan);
    let isClockRight: boolean;
    try {
      isClockRight = await used.renew(identity, clock);
    } catch (error) {
      // After a lost connection, the next one repeats this.
      if (used.isOpen) options.onRenewalFailed(error);
      return;
    }
    options.onReport(describeContinuation(identity.bootId, machine, bootTimes()));
    if (!isClockRight) setClock();
  }

  function setClock(): void {
    agent?.setClock(clock).catch((error: unknown) => {
      if (!isHalted()) options.warn("could not correct the guest's clock", error);
    });
  }

  function greet(): void {
    if (saved === "private" && !readiness.isReady) void renewIdentity().then(renewed.resolve);
    else agent?.hello();
  }

  return {
    get current() {
      return agent;
    },
    renewed: renewed.promise,
    connect(stream) {
      const isReconnection = agent !== undefined;
      agent = createGuestAgent({
        stream,
        session: options.session,
        limits: options.limits,
        onReady(ready) {
          // Until its identity is renewed, it reports as the template's guest.
          if (saved === "private") return;
          const times = bootTimes();
          const boot =
            saved === undefined ? { ...ready, ...times } : describeContinuation(ready.bootId, machine, times);
          options.onReport(boot);
        },
      });
      // The guest may have reported while the connection was lost.
      if (isReconnection && !readiness.isReady) greet();
    },
    greet,
    correctClock() {
      if (readiness.isReady && note.expectsAgent) setClock();
    },
    async powerOff(timeoutMs) {
      if (agent === undefined || !note.expectsAgent) return false;
      return succeeds(agent.powerOff(Math.min(ANSWER_MS, timeoutMs), Math.max(timeoutMs / 2, timeoutMs - SYNC_MS)));
    },
    async memory() {
      if (!readiness.isReady || isHalted() || !note.expectsAgent) return undefined;
      if (saved === "private" && options.limits.ageSeconds() < FIRST_STATS_SECONDS) return undefined;
      return agent?.stats(STATS_TIMEOUT_MS).catch(() => undefined);
    },
  };
}
