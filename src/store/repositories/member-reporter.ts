/**
 * Reports the health of this node's consensus member to the store every few seconds. Other nodes cannot ask it, because
 * its client socket is local.
 */
import type { Clock } from "#base/clock.ts";
import { type Repetition, repeatUntilStopped } from "#base/waiting.ts";
import type { MemberStatus } from "../kv/key-value-store.ts";
import type { ServerRepository } from "./server-repository.ts";

export interface MemberReporterOptions {
  readonly nodeId: string;
  readonly maintenance: { status(signal?: AbortSignal): Promise<MemberStatus> };
  readonly servers: Pick<ServerRepository, "report">;
  readonly clock: Clock;
  /** Default 15 s. */
  readonly intervalMs?: number;
}

export const MEMBER_REPORT_INTERVAL_MS = 15_000;

export function createMemberReporter(options: MemberReporterOptions): Repetition {
  const { nodeId, maintenance, servers, clock } = options;

  async function report(signal: AbortSignal): Promise<void> {
    const { memberId, version, raftTerm, raftIndex, raftAppliedIndex, databaseSizeBytes, alarms } =
      await maintenance.status(signal);
    const status = { memberId, version, raftTerm, raftIndex, raftAppliedIndex, databaseSizeBytes, alarms };
    await servers.report({ nodeId, ...status, timeMs: clock.now() }, { signal });
  }

  return repeatUntilStopped(clock, async (signal) => {
    // Without a quorum, reports cannot be written. The age of the last report shows this, and so do metrics of the
    // store.
    await report(signal).catch(() => undefined);
    return options.intervalMs ?? MEMBER_REPORT_INTERVAL_MS;
  });
}
