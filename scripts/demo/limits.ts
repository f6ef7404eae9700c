// These limits only end a demo that hangs. Slow machines need much longer than fast ones.

/** For one command or request. */
export const ANSWER_LIMIT_MS = 3 * 60_000;
export const BOOT_TIMEOUT = "5m";
export const STEP_LIMIT_MS = 10 * 60_000;
