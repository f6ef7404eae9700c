/** QEMU's run states (`RunState` in its QAPI schema), and what each means for a guest. */
import type { Execute } from "./qmp-client.ts";
import { query } from "./qmp-query.ts";

export type GuestActivity =
  /** The virtual CPUs have never run. */
  | "not_begun"
  | "running"
  /** It runs again after `cont`. */
  | "halted"
  /** A write failed on the host. QEMU repeats it after `cont`. */
  | "waiting_for_disk"
  /** QEMU is about to send the last of its state, and refuses `cont`. */
  | "leaving"
  /** Its state was sent. QEMU sends it again only after it has run. */
  | "sent";

const activities = {
  prelaunch: "not_begun",
  running: "running",
  paused: "halted",
  "io-error": "waiting_for_disk",
  "finish-migrate": "leaving",
  postmigrate: "sent",
  inmigrate: "halted",
  "save-vm": "halted",
  "restore-vm": "halted",
  debug: "halted",
  colo: "halted",
  // These need more than `cont`, but nothing treats them differently yet.
  suspended: "halted",
  shutdown: "halted",
  watchdog: "halted",
  "guest-panicked": "halted",
  "internal-error": "halted",
} as const satisfies Readonly<Record<string, GuestActivity>>;

/** A run state of a later version counts as halted. */
export function activityOf(runState: string): GuestActivity {
  return Object.hasOwn(activities, runState) ? activities[runState as keyof typeof activities] : "halted";
}

export async function readActivity(execute: Execute): Promise<GuestActivity> {
  const { status } = await query(execute, "query-status");
  return activityOf(status);
}
