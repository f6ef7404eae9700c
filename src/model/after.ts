/** What a VM, a group or a job of an apply waits for. Pure. */

/** The empty text means "completed" for a job, and "ready" for everything else. */
export const afterConditions = ["", "started", "ready", "completed"] as const;
export type AfterCondition = (typeof afterConditions)[number];

export const MAXIMUM_AFTER = 100;
