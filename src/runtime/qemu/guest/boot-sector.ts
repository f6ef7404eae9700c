/**
 * Detects disks that the firmware starts although they have nothing to boot: a partition table without boot code (on
 * images for UEFI), or a file system whose boot sector only prints a message. Such a guest hangs forever and seems to
 * run.
 */
import type { Clock } from "#base/clock.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";

export interface BootSectorWatchOptions {
  readonly clock: Clock;
  readonly execute: Execute;
  /** End of the guest's console output. */
  readonly readLastOutput: () => Promise<string>;
}

const LOOK_AFTER_MS = [1_000, 2_000, 4_000, 8_000, 16_000] as const;
// A boot loader soon reads more than this from its disk.
const SECTORS_READ_IN_VAIN = 16;
const SECTOR_BYTES = 512;
const COMPLAINTS =
  /(?:not a bootable disk|Missing operating system|Operating system not found|Invalid partition table|Non-system disk)[^\n]*\s*$/i;

/** Returns true if there is nothing to boot, and false as soon as something boots. @throws the signal's reason */
export async function watchBootSector(options: BootSectorWatchOptions, signal: AbortSignal): Promise<boolean> {
  for (const delayMs of LOOK_AFTER_MS) {
    await options.clock.delay(delayMs, signal);
    const blocks = await query(options.execute, "query-blockstats");
    const readBytes = blocks.reduce((sum, { stats }) => sum + (stats?.rd_bytes ?? 0), 0);
    if (readBytes > SECTORS_READ_IN_VAIN * SECTOR_BYTES) return false;
    if (readBytes > 0 && (await hasBlankBootSector(options))) return true;
    if (COMPLAINTS.test(await options.readLastOutput())) return true;
  }
  return false;
}

// A BIOS loads the boot sector to this address. Its code ends before the disk's ID and the partition table.
const READ_CODE = "xp /110xw 0x7c00";
const READ_SIGNATURE = "xp /1xh 0x7dfe";

async function hasBlankBootSector({ execute }: BootSectorWatchOptions): Promise<boolean> {
  const read = async (command: string): Promise<readonly number[]> =>
    parseMemory(await query(execute, "human-monitor-command", { "command-line": command }));
  const [signature] = await read(READ_SIGNATURE);
  return signature === 0xaa55 && (await read(READ_CODE)).every((word) => word === 0);
}

/** Parses lines such as `0000000000007c00: 0x00000000 0x00000000`. */
function parseMemory(answer: string): readonly number[] {
  return [...answer.matchAll(/ 0x([0-9a-f]+)/g)].map((match) => Number.parseInt(match[1] ?? "", 16));
}
