/**
 * Runs short QEMU processes that find out what this host offers. They are children of the guardian, as guests are: a
 * service manager or a container may give the guardian other rights than the daemon.
 */
import { randomUUID } from "node:crypto";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestExit, GuestReport } from "#guardian/protocol.ts";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { atMost, succeeds, unlessAborted } from "#base/waiting.ts";
import type { RunResult } from "#process/run.ts";
import type { SpawnOptions } from "#process/spawn.ts";

export interface ProbeProgram extends Pick<SpawnOptions, "command" | "jail"> {
  readonly args: readonly string[];
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** The program gets them open, from descriptor 3 on, because its user may be unable to reach them. */
  readonly files?: readonly string[];
  /** Talks to a program without files on its descriptor 3, and must make it end. */
  readonly talk?: (channel: Duplex) => Promise<void>;
}

/** @throws BlixardError GUARDIAN_UNAVAILABLE, TOOL_MISSING; the signal's reason */
export type RunProbe = (program: ProbeProgram) => Promise<Pick<RunResult, "code" | "stdout" | "stderr" | "timedOut">>;

export interface GuardianProbes {
  readonly run: RunProbe;
  onExited(report: GuestReport): void;
  /** Returns the reports about guests. Removes probes that nobody waits for, such as those of an earlier daemon. */
  takeOut(reports: readonly GuestReport[]): readonly GuestReport[];
}

export interface GuardianProbesOptions {
  readonly runDir: string;
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const PREFIX = "probe-";
const KILL_WAIT_MS = 2_000;

export function isProbe({ vmId }: Pick<GuestReport, "vmId">): boolean {
  return vmId.startsWith(PREFIX);
}

export function createGuardianProbes({ runDir, client, clock, tasks }: GuardianProbesOptions): GuardianProbes {
  const waiting = new Map<string, (exit: GuestExit) => void>();

  /** The guardian ignores what does not apply: it neither kills what has ended nor forgets what runs. */
  async function remove(id: string): Promise<void> {
    const guardian = await client();
    await guardian.kill(id, { reason: "forced", graceMs: 0 });
    await guardian.acknowledge(id);
    await rm(join(runDir, id), { recursive: true, force: true });
  }

  return {
    async run({ command, args, jail, timeoutMs, signal, files = [], talk }) {
      signal?.throwIfAborted();
      const id = `${PREFIX}${randomUUID()}`;
      const logDir = join(runDir, id);
      const { promise: ended, resolve } = Promise.withResolvers<GuestExit>();
      const guardian = await client();
      waiting.set(id, resolve);
      try {
        await mkdir(logDir, { mode: 0o700 });
        const place = { vmId: id, instanceId: id, workingDir: "/", logDir };
        const rest = { jail, files, fenced: false, metadata: null };
        await guardian.spawn({ ...place, ...rest, argv: [command, ...args], channels: talk ? ["probe"] : [] });
        const kill = async (): Promise<void> => guardian.kill(id, { reason: "forced", graceMs: 0 });
        // If this fails, the program's own output says why.
        if (talk) tasks.run({ name: "host_offer" }, () => guardian.openChannel(id, "probe").then(talk).catch(kill));
        const inTime = await atMost(clock, timeoutMs, unlessAborted(ended, signal)).catch(() => undefined);
        if (inTime === undefined) await kill();
        const exit = inTime ?? (await atMost(clock, KILL_WAIT_MS, ended));
        signal?.throwIfAborted();
        const stdout = exit?.channelTails["serial"] ?? "";
        const stderr = exit?.stderrTail ?? "";
        return { code: exit?.code, stdout, stderr, timedOut: inTime === undefined };
      } finally {
        waiting.delete(id);
        await succeeds(remove(id));
      }
    },
    onExited({ instanceId, exit }) {
      const resolve = waiting.get(instanceId);
      if (resolve === undefined) tasks.run({ name: "host_offer" }, () => remove(instanceId));
      else if (exit !== undefined) resolve(exit);
    },
    takeOut(reports) {
      const left = reports.filter((report) => isProbe(report) && !waiting.has(report.instanceId));
      for (const { instanceId } of left) tasks.run({ name: "host_offer" }, () => remove(instanceId));
      return reports.filter((report) => !isProbe(report));
    },
  };
}
