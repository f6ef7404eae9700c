/**
 * A helper process of a guest, such as the one that connects its network.
 *
 * The guest listens on a socket, and the helper gets a connection to it. So if a helper ends while the guest runs, for
 * example because the host has no memory left, the next one continues its work.
 */
import type { Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { causeChain } from "#base/errors.ts";
import { backoffMs, succeeds } from "#base/waiting.ts";
import type { ChildListener } from "#process/child-listener.ts";
import type { ChildHandle } from "#process/spawn.ts";

export interface Companion {
  /** Last output on stderr, at most 4 KiB. */
  stderrTail(): string;
  /** Kills the helper. Resolves when it has ended. Never rejects. */
  end(): Promise<void>;
}

export interface CompanionOptions {
  /** On which the guest listens. */
  readonly listener: ChildListener;
  /** Descriptor 3 of the helper must be `link`. */
  start(link: Socket): Promise<ChildHandle>;
  /** The first helper ended with an error, so the guest cannot have what it needs. */
  onRefused(): void;
  /** A helper ended while the guest runs. The next one starts soon. */
  onEnded(lastWords: string): void;
}

const RESTART_BACKOFF = { initialMs: 100, maximumMs: 30_000 };

export function keepCompanion(options: CompanionOptions): Companion {
  const ending = new AbortController();
  const { signal } = ending;
  let helper: ChildHandle | undefined;
  let startError = "";

  async function keep(): Promise<void> {
    let failures = 0;
    for (let isFirst = true; ; isFirst = false) {
      const link = await options.listener.connect();
      // The guest has ended.
      if (link === undefined) return;
      const startMs = performance.now();
      const hasWorked = await runOnce(link);
      if (signal.aborted) return;
      if (isFirst && !hasWorked) options.onRefused();
      else options.onEnded(stderrTail());
      failures = performance.now() - startMs > RESTART_BACKOFF.maximumMs ? 0 : failures + 1;
      if (!(await succeeds(delay(backoffMs(failures, RESTART_BACKOFF), undefined, { signal })))) return;
    }
  }

  /** False if the helper could not start, or ended by itself with an error. */
  async function runOnce(link: Socket): Promise<boolean> {
    try {
      helper = await options.start(link);
    } catch (error) {
      startError = causeChain(error).join(": ");
      return false;
    } finally {
      link.destroy();
    }
    if (signal.aborted) helper.kill("SIGKILL");
    const { code } = await helper.exited;
    return code === 0 || code === undefined;
  }

  const stderrTail = (): string => helper?.stderrTail() ?? startError;
  const kept = keep();

  return {
    stderrTail,
    async end() {
      ending.abort();
      helper?.kill("SIGKILL");
      await kept;
      options.listener.close();
    },
  };
}
