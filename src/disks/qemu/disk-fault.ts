/** Reads from QEMU which request to a disk failed on the host. Pure. */
import type { DiskFault } from "#runtime/runtime.ts";
import { isDiskNode } from "#runtime/qemu/plan/disk-arguments.ts";
import type { QmpReply } from "#runtime/qemu/monitor/qmp-query.ts";

/** Parses QEMU's event BLOCK_IO_ERROR. */
export function parseDiskFault(data: Readonly<Record<string, unknown>>, names: readonly string[]): DiskFault {
  const message = typeof data["reason"] === "string" ? data["reason"].slice(0, 200) : "unknown error";
  return {
    // QEMU reports an exceeded quota only by its message.
    reason: data["nospace"] === true || /quota exceeded|too large/i.test(message) ? "disk_full" : "disk_error",
    disk: diskName(data["node-name"], names),
    message,
    ...(data["operation"] === "read" && { isRead: true }),
  };
}

/** Finds the fault of a halted guest in the reply to `query-block`, because an earlier daemon received the event. */
export function findDiskFault(blocks: QmpReply<"query-block">, names: readonly string[]): DiskFault {
  const block = blocks.find(hasFailed);
  const isFull = block?.["io-status"] === "nospace";
  return {
    reason: isFull ? "disk_full" : "disk_error",
    disk: diskName(block?.inserted?.["node-name"], names),
    message: isFull ? "No space left on device" : "a write failed",
  };
}

/** QEMU remembers a failed write until the guest runs again, and then repeats it. */
export function hasDiskFault(blocks: QmpReply<"query-block">): boolean {
  return blocks.some(hasFailed);
}

function hasFailed(block: QmpReply<"query-block">[number]): boolean {
  return block["io-status"] === "nospace" || block["io-status"] === "failed";
}

function diskName(node: unknown, names: readonly string[]): string {
  return names.find((name) => isDiskNode(node, name)) ?? "unknown";
}
