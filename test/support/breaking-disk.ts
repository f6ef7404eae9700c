/** A disk for the spool that can be full, hang, or fail in the middle of a write. */
import { systemDisk, type SpoolDisk } from "#telemetry/otlp/spool/spool-disk.ts";

export interface BreakingDisk extends SpoolDisk {
  /**
   * Simulates that the process is killed during this change of the disk, counted from now. The change is only done in
   * part (`fraction` of a write's bytes), and later ones are not done at all.
   */
  killAt(changes: number, fraction: number): void;
  readonly isDead: boolean;
  /** Limits the size of all files together. A write above it stores what fits, and then fails with ENOSPC. */
  capacityBytes: number;
}

/** Never resolves, because the process has been killed. */
const silence = (): Promise<never> => new Promise(() => {});

export function createBreakingDisk(): BreakingDisk {
  let remaining = Number.POSITIVE_INFINITY;
  let lastFraction = 1;
  let isDying = false;
  /** The last change is done, so the files no longer change. */
  let isDead = false;
  const sizes = new Map<string, number>();

  /** Part of this change that is done. */
  function change(): number {
    if (--remaining > 0) return 1;
    isDying = true;
    return lastFraction;
  }

  async function unlessDead<T>(work: () => Promise<T>): Promise<T> {
    if (isDying) return silence();
    const [result] = await Promise.allSettled([work()]);
    if (isDying) {
      isDead = true;
      return silence();
    }
    if (result.status === "rejected") throw result.reason;
    return result.value;
  }

  const disk: BreakingDisk = {
    capacityBytes: Number.POSITIVE_INFINITY,
    killAt(changes, fraction) {
      remaining = changes;
      lastFraction = fraction;
    },
    get isDead() {
      return isDead;
    },
    makeDirectory: (path) => unlessDead(() => systemDisk.makeDirectory(path)),
    list: (path) => unlessDead(() => systemDisk.list(path)),
    read: (path) => unlessDead(() => systemDisk.read(path)),
    write: (path, bytes) =>
      unlessDead(async () => {
        const room = disk.capacityBytes - sizes.values().reduce((sum, size) => sum + size, 0);
        const length = Math.max(0, Math.min(Math.floor(bytes.length * change()), room));
        await systemDisk.write(path, bytes.subarray(0, length));
        sizes.set(path, length);
        if (length < bytes.length) throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
      }),
    remove: (path) =>
      unlessDead(async () => {
        if (change() < 1) return;
        sizes.delete(path);
        await systemDisk.remove(path);
      }),
    removeDirectory: (path) => unlessDead(() => systemDisk.removeDirectory(path)),
  };
  return disk;
}
