/**
 * Detects whether the standard error of this process goes to systemd's journal. The journal then takes each line's
 * priority from its beginning, as in `<4>`, and `journalctl -p warning` finds it. See sd-daemon(3) and systemd.exec(5).
 */
import { fstatSync } from "node:fs";

export function writesToJournal({ JOURNAL_STREAM }: Readonly<Record<string, string | undefined>>): boolean {
  if (JOURNAL_STREAM === undefined) return false;
  // Programs that this process starts with another standard error inherit the variable, too.
  const { dev, ino } = fstatSync(process.stderr.fd);
  return JOURNAL_STREAM === `${dev}:${ino}`;
}
