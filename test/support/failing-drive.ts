/**
 * A real file system that fails: ext4 on a loop device. It needs root.
 *
 * Give it the prefix of a machine of the test's network. The mount then exists only in that machine's namespace, and ends
 * with it whatever happens to the test. The loop device frees itself with its mount.
 */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

/**
 * - `failing`: every access gets EIO, as after the loss of the device. Only a new mount ends that.
 * - `read_only`: the file system has aborted after an error, and refuses every write. Only a new mount ends that.
 * - `hanging`: every write blocks in the kernel, and its process cannot even be killed.
 * - `full`: no file can grow.
 */
export type DriveFailure = "failing" | "read_only" | "hanging" | "full";

export interface FailingDrive extends AsyncDisposable {
  fail(how: DriveFailure): Promise<void>;
  /** The drive works again, with the data that had reached it. Files that were open when it failed stay unusable. */
  repair(): Promise<void>;
  /** Runs a program where the file system is visible, and resolves with its output. */
  run(...command: readonly string[]): Promise<string>;
}

interface FailingDriveOptions {
  /** Commands begin with this, such as `MachineNetwork.prefix`. Default: the mount belongs to this process's namespace. */
  readonly prefix?: readonly string[];
  /** The file below it is sparse. Default: 16 GiB, because a node reserves some for itself. */
  readonly sizeBytes?: number;
}

/** Node.js has no `ioctl`, and every Debian has Perl. These are EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH. */
const SHUT_DOWN = `open(F, "<", $ARGV[0]) or die $!; $flags = pack("L", 2); ioctl(F, 0x8004587D, $flags) or die $!`;
/** Large pieces come first, because they are quick. */
const FILL = `for size in 4G 256M 16M 1M 64K 4K; do while fallocate -l $size "$(mktemp -p "$0")"; do :; done; done 2>/dev/null`;

/** Dispose of it before you end the processes that use it, because none can end while it hangs. */
export async function mountFailingDrive(path: string, options: FailingDriveOptions = {}): Promise<FailingDrive> {
  const { prefix = [], sizeBytes = 16 * 2 ** 30 } = options;
  const folder = await mkdtemp(join(tmpdir(), "blixard-drive-"));
  const device = join(folder, "drive.img");
  const ballast = join(path, ".ballast");
  let failure: DriveFailure | undefined;

  async function run(...command: readonly string[]): Promise<string> {
    const [program = "", ...args] = [...prefix, ...command];
    return (await promisify(execFile)(program, args)).stdout;
  }

  const mount = () => run("mount", "-o", "loop,errors=remount-ro", device, path);
  const unmount = () => run("umount", "--lazy", path);
  const thaw = () => run("fsfreeze", "--unfreeze", path);
  const breaks: Readonly<Record<DriveFailure, () => Promise<unknown>>> = {
    failing: () => run("perl", "-e", SHUT_DOWN, path),
    read_only: () => run("mount", "-o", "remount,abort", path),
    hanging: () => run("fsfreeze", "--freeze", path),
    full: () => run("mkdir", ballast).then(() => run("sh", "-c", `${FILL}; true`, ballast)),
  };

  /** Processes may still hold the broken mount, so the new one gets a copy of the device. */
  async function mountAgain(): Promise<void> {
    await unmount();
    await run("cp", "--sparse=always", device, `${device}.new`);
    await run("mv", `${device}.new`, device);
    await mount();
  }

  await writeFile(device, "");
  await truncate(device, sizeBytes);
  await run("mkfs.ext4", "-q", "-m", "0", "-N", "20000", "-E", "nodiscard,lazy_journal_init", device);
  await mkdir(path, { recursive: true });
  await mount();
  await run("rmdir", join(path, "lost+found"));
  return {
    run,
    async fail(how) {
      failure = how;
      await breaks[how]();
    },
    async repair() {
      if (failure === "hanging") await thaw();
      else if (failure === "full") await run("rm", "-r", ballast);
      else if (failure !== undefined) await mountAgain();
      failure = undefined;
    },
    async [Symbol.asyncDispose]() {
      if (failure === "hanging") await thaw();
      await unmount();
      await rm(folder, { recursive: true });
    },
  };
}
