import { systemCodeOf } from "#base/system-error.ts";

/**
 * Whether any process has this ID, even if it is another one by now. Daemons use `isAlive` in src/process/identity.ts.
 */
export function isRunning(pid: number): boolean {
  if (!Number.isInteger(pid) || pid <= 0) return false;
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // It exists but belongs to another user.
    return systemCodeOf(error) === "EPERM";
  }
}
