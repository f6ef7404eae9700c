/**
 * Finds out how QEMU can reach disks on this host.
 *
 * As Incus does, it takes `O_DIRECT` and `io_uring` where a probe shows that they work. Unlike Incus, it does not fall
 * back to `native`: each QEMU would take a share of the host's `fs.aio-max-nr`, and guests would fail to start when
 * that is used up. Disks get no I/O thread, because QEMU has aborted in tests of guests that had one.
 */
import { constants, open, rm, statfs } from "node:fs/promises";
import { join } from "node:path";
import { succeeds } from "#base/waiting.ts";
import type { JailedProgram } from "#process/jail/jail.ts";
import { runCommand } from "#process/run.ts";

export interface DiskAccess {
  /** QEMU bypasses the host's page cache (O_DIRECT). The guest has its own cache. */
  readonly isDirect: boolean;
  readonly aio: "io_uring" | "threads";
  /** The files count as memory of the process that writes them (tmpfs). */
  readonly isInMemory: boolean;
}

// Types of file systems, from statfs(2).
const TMPFS = 0x01021994;
/** Their checksums become wrong if a guest changes a page while it is written directly. */
const ZFS_AND_BTRFS = [0x2fc12fc1, 0x9123683e];
const PROBE_TIMEOUT_MS = 20_000;

/**
 * A feature whose probe fails is not used.
 * @param directory on the file system of the disks
 * @param qemu QEMU's command, confined like a guest. Without it, io_uring is not tried
 */
export async function probeDiskAccess(directory: string, qemu: JailedProgram | undefined): Promise<DiskAccess> {
  const type = (await statfs(directory).catch(() => undefined))?.type ?? 0;
  const isInMemory = type === TMPFS;
  const isDirect = !isInMemory && !ZFS_AND_BTRFS.includes(type) && (await opensDirectly(directory));
  return {
    isDirect,
    isInMemory,
    aio: isDirect && qemu !== undefined && (await hasIoUring(qemu)) ? "io_uring" : "threads",
  };
}

async function opensDirectly(directory: string): Promise<boolean> {
  const path = join(directory, `.direct-${process.pid}`);
  const opening = open(path, constants.O_CREAT | constants.O_RDWR | constants.O_DIRECT, 0o600);
  const opens = await succeeds(opening.then((file) => file.close()));
  await succeeds(rm(path));
  return opens;
}

/** QEMU's build, the kernel, its settings and a container's system call filter can each rule it out. */
async function hasIoUring(qemu: JailedProgram): Promise<boolean> {
  // Any file that the user of a guest may read will do.
  const node = "driver=file,node-name=probe,filename=/proc/self/exe,read-only=on,locking=off,aio=io_uring";
  const result = await runCommand({
    ...qemu,
    args: ["-machine", "none", "-nodefaults", "-display", "none", "-blockdev", node, "-qmp", "stdio"],
    input: '{"execute":"qmp_capabilities"}\n{"execute":"quit"}\n',
    timeoutMs: PROBE_TIMEOUT_MS,
  }).catch(() => undefined);
  return result?.code === 0;
}
