/**
 * Reports the health of this node's consensus member to the store every few seconds. Other nodes cannot ask it, because
 * its client socket is local.
 */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { MemberStatus } from "../kv/key-value-store.ts";
import type { ServerRepository } from "./server-repository.ts";

export interface MemberReporterOptions {
  readonly nodeId: string;
  readonly maintenance: { status(signal?: AbortSignal): Promise<MemberStatus> };
  readonly servers: Pick<ServerRepository, "report">;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

export const MEMBER_REPORT_INTERVAL_MS = 15_000;

export function createMemberReporter(options: MemberReporterOptions): Repetition {
  const { nodeId, maintenance, servers, clock, tasks } = options;
  // No warning: without a quorum, reports cannot be written. The age of the last report shows this, and so do metrics of
  // the store.
  return tasks.repeat({ name: "member_report", clock, backoff: MEMBER_REPORT_INTERVAL_MS }, async (signal) => {
    await servers.report({ ...(await maintenance.status(signal)), nodeId, timeMs: clock.now() }, { signal });
    return MEMBER_REPORT_INTERVAL_MS;
  });
}
