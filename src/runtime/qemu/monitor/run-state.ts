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
  | "sent"
  /** The guest has suspended itself to memory, and waits for a key or a button that nobody presses. */
  | "asleep"
  /** Only a reset would make it run again. */
  | "broken";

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
  suspended: "asleep",
  // With Blixard's arguments, QEMU ends instead of entering the first three.
  shutdown: "broken",
  watchdog: "broken",
  "guest-panicked": "broken",
  // KVM cannot run the guest's next instruction. QEMU says why on stderr.
  "internal-error": "broken",
} as const satisfies Readonly<Record<string, GuestActivity>>;

/** A run state of a later version counts as halted. */
export function activityOf(runState: string): GuestActivity {
  return Object.hasOwn(activities, runState) ? activities[runState as keyof typeof activities] : "halted";
}

export async function readActivity(execute: Execute): Promise<GuestActivity> {
  const { status } = await query(execute, "query-status");
  return activityOf(status);
}
