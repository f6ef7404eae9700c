/**
 * What a VM, a group or a job of an apply waits for. Pure.
 *
 * `after` delays the write, not the start. So the scheduler and the nodes know nothing of it, and no failover can wait
 * for it.
 */
import { hasSameContent } from "#base/same-content.ts";

/** The empty text means "completed" for a job, and "ready" for everything else. */
export const afterConditions = ["", "started", "ready", "completed"] as const;
export type AfterCondition = (typeof afterConditions)[number];

export const MAXIMUM_AFTER = 100;

interface WithAfter {
  readonly after?: Readonly<Record<string, string>> | undefined;
}

export function hasSameAfter(left: WithAfter | undefined, right: WithAfter | undefined): boolean {
  return hasSameContent({ ...left?.after }, { ...right?.after });
}
