/**
 * Lets QEMU announce writes to the relay's activity log. Its only way to call another process before a write is the filter
 * `copy-before-write`: it passes the old content of each region on, once, and the relay keeps only the address.
 *
 *   device ─► filter ─► passage ─► the job's filter ─► the disk
 *               └─► the relay
 *
 * A new filter knows no region, so two names take turns. All state is in QEMU, and is found by these names.
 *
 * The price is a read of 64 KiB and a sync for the first write to each region, at most once a minute while the guest is
 * busy. A trim reads what it discards. QEMU's persistent bitmaps would cost nothing, but are worthless after a crash.
 * Nothing is logged without a copy, because that would keep the relay running.
 */
import { succeeds } from "#base/waiting.ts";
import type { Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";
import { copyFilterNode, logFilterNodes } from "#runtime/qemu/plan/disk-arguments.ts";
import { LOG_EXPORT_SUFFIX, relayNode } from "./relay-protocol.ts";
import { hasDiskFault } from "./disk-fault.ts";

export interface AnnouncingHost {
  readonly execute: Execute;
  readonly disks: () => readonly { readonly name: string; readonly node: string }[];
  /** The guest's requests for the disk with this node enter at `top` from now on. Those that are under way end first. */
  readonly redirect: (node: string, top: string) => Promise<void>;
}

const targetNode = (node: string): string => `${node}-log`;
/** Passes everything on. QEMU needs the node directly below a filter to stay, and a job may end at any time. */
const passageNode = (node: string): string => `${node}-passage`;
/**
 * Without a relay, a write fails after this time, before it has begun. The guest is then halted, and repeats it later.
 * Otherwise, nothing could take the filter away.
 */
const RECONNECT_SECONDS = 15;
/** No migration is under way in these states. */
const SETTLED: ReadonlySet<string | undefined> = new Set([undefined, "none", "completed", "failed", "cancelled"]);

/** Implements `BlockJobs.announceAnew`. */
export async function announceAnew({ execute, disks, redirect }: AnnouncingHost): Promise<boolean> {
  if ((await query(execute, "query-status")).status !== "running") return false;
  // An earlier daemon may have begun it, and QEMU would fail at its end.
  if (!SETTLED.has((await query(execute, "query-migrate")).status)) return false;
  for (const { name, node } of disks()) {
    const [one, other] = logFilterNodes(node);
    // QEMU refuses to delete the one that the guest uses.
    for (const filter of [one, other]) await succeeds(execute("blockdev-del", { "node-name": filter }));
    const present = await listNodes(execute);
    const add = async (nodeName: string, options: object): Promise<unknown> =>
      present.has(nodeName) || execute("blockdev-add", { "node-name": nodeName, discard: "unmap", ...options });
    await add(targetNode(node), relayNode(name + LOG_EXPORT_SUFFIX, RECONNECT_SECONDS));
    await add(passageNode(node), { driver: "raw", file: copyFilterNode(node) });
    const [old, fresh] = present.has(one) ? [one, other] : [other, one];
    const filter = { driver: "copy-before-write", file: passageNode(node), target: targetNode(node), discard: "unmap" };
    await execute("blockdev-add", { "node-name": fresh, ...filter });
    await redirect(node, fresh);
    if (present.has(old)) await execute("blockdev-del", { "node-name": old });
  }
  // Such a write has passed the old filter, and has not reached the copy.
  return !hasDiskFault(await query(execute, "query-block"));
}

/** Implements `BlockJobs.endAnnouncing`. */
export async function endAnnouncing({ execute, disks, redirect }: AnnouncingHost): Promise<void> {
  const present = await listNodes(execute);
  for (const { node } of disks().filter((disk) => present.has(targetNode(disk.node)))) {
    await redirect(node, present.has(copyFilterNode(node)) ? copyFilterNode(node) : node);
    for (const name of [...logFilterNodes(node), passageNode(node), targetNode(node)])
      if (present.has(name)) await execute("blockdev-del", { "node-name": name });
  }
}

async function listNodes(execute: Execute): Promise<ReadonlySet<string>> {
  return new Set((await query(execute, "query-named-block-nodes", { flat: true })).map((each) => each["node-name"]));
}
