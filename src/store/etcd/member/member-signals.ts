/** Signals for unexpected exits of a supervised member: an event with the reason, and a counter of restarts. */
import { storeMemberExited } from "#gen/telemetry/events.ts";
import { storeMemberRestarts } from "#gen/telemetry/metrics.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { MemberExit } from "./keep-member.ts";

/** Returns a listener for the supervisor's `onExit`. */
export function createMemberExitReporter(telemetry: Telemetry, nodeId: string): (exit: MemberExit) => void {
  const restarts = telemetry.metrics.bind(storeMemberRestarts, {});
  return ({ pid, code, error, restarting }) => {
    // The leader has decided this.
    if (error.code === "MEMBER_REMOVED") return;
    if (restarting) restarts.add(1);
    telemetry.logger.event(storeMemberExited, "the consensus member ended", {
      "blixard.node.id": nodeId,
      "process.pid": pid,
      "process.exit.code": code,
    });
  };
}
