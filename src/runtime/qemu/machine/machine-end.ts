/** Ends a guest: asks it to power off, and kills it if it does not. Only the guardian's report means that it ended. */
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { ExitReason } from "#guardian/protocol.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { atMost } from "#base/waiting.ts";
import type { Machine } from "../../runtime.ts";

export interface MachineEnd extends Pick<Machine, "shutdown"> {
  /** Resolves when the guardian has reported the exit. */
  readonly exit: Promise<VmExit>;
  onExit(exit: VmExit): void;
  /** Resolves after the exit. @throws BlixardError HYPERVISOR_UNRESPONSIVE */
  kill(reason: ExitReason): Promise<VmExit>;
}

export interface MachineEndOptions {
  readonly instanceId: string;
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
  /** Returns whether the guest has confirmed it. Nothing confirms that it noticed its power button. */
  readonly askToPowerOff: (timeoutMs: number) => Promise<boolean>;
  readonly warn: (message: string, error: unknown) => void;
}

// QEMU reacts to SIGTERM at once and flushes its disks.
const KILL_GRACE_MS = 2_000;
const KILL_WAIT_MS = 15_000;
/** A guest that is still booting ignores its power button. */
const ASK_AGAIN_MS = 10_000;

export function createMachineEnd({ instanceId, client, clock, askToPowerOff, warn }: MachineEndOptions): MachineEnd {
  const ended = Promise.withResolvers<VmExit>();
  let hasEnded = false;

  async function kill(reason: ExitReason, graceMs = 0): Promise<VmExit> {
    if (hasEnded) return ended.promise;
    await (await client()).kill(instanceId, { reason, graceMs });
    const exit = await atMost(clock, KILL_WAIT_MS, ended.promise);
    if (exit !== undefined) return exit;
    throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the hypervisor did not end after SIGKILL", {
      hint: "Check whether the file system with its disks hangs. The node tries again.",
    });
  }

  async function shutDownGracefully(timeoutMs: number): Promise<VmExit | undefined> {
    const endMs = clock.monotonicMs() + timeoutMs;
    const leftMs = (): number => endMs - clock.monotonicMs();
    let isConfirmed = false;
    while (!hasEnded && leftMs() > 0) {
      if (!isConfirmed) isConfirmed = await ask(leftMs());
      await atMost(clock, isConfirmed ? leftMs() : Math.min(ASK_AGAIN_MS, leftMs()), ended.promise);
    }
    return hasEnded ? ended.promise : undefined;
  }

  async function ask(timeoutMs: number): Promise<boolean> {
    try {
      return await askToPowerOff(timeoutMs);
    } catch (error) {
      warn("could not ask the guest to power off", error);
      return false;
    }
  }

  return {
    exit: ended.promise,
    onExit(exit) {
      hasEnded = true;
      ended.resolve(exit);
    },
    kill: (reason) => kill(reason),
    async shutdown({ timeoutMs, force }) {
      if (hasEnded) return { forced: false, exit: await ended.promise };
      const exit = force || timeoutMs <= 0 ? undefined : await shutDownGracefully(timeoutMs);
      return exit === undefined ? { forced: true, exit: await kill("forced", KILL_GRACE_MS) } : { forced: false, exit };
    },
  };
}
