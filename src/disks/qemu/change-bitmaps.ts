/**
 * Tracks what a guest changes while it has no complete copy, in one of QEMU's dirty bitmaps for each disk. A bitmap ends with
 * its disk and with QEMU, so it never describes another file, or one that has seen a crash.
 */
import type { Execute } from "#runtime/qemu/monitor/qmp-client.ts";
import { query } from "#runtime/qemu/monitor/qmp-query.ts";

const TRACKING = "copy/tracking";
/** It has the same ranges, and tracks nothing, as an export needs it. */
const SETTLED = "copy/settled";
/** A database changes scattered pages. */
const SMALLEST_REGION_BYTES = 4096;
/** A bitmap takes at most 32 MiB of QEMU's memory, so disks of more than 1 TiB have larger regions. */
const MAXIMUM_REGIONS = 2 ** 28;

interface TrackedNode {
  readonly node: string;
  readonly regionBytes: number;
  /** It has these of the two bitmaps. */
  readonly bitmaps: readonly string[];
}

export async function trackChanges(execute: Execute, nodes: readonly string[]): Promise<void> {
  await forgetChanges(execute, nodes);
  for (const { node, regionBytes } of await inspect(execute, nodes))
    await execute("block-dirty-bitmap-add", { node, name: TRACKING, granularity: regionBytes });
}

export async function forgetChanges(execute: Execute, nodes: readonly string[]): Promise<void> {
  for (const { node, bitmaps } of await inspect(execute, nodes))
    for (const name of bitmaps) await execute("block-dirty-bitmap-remove", { node, name });
}

/** Resolves with a bitmap that has all changes until now. Undefined: the node is not tracked. No export may be open. */
export async function settleChanges(execute: Execute, node: string): Promise<string | undefined> {
  const [found] = await inspect(execute, [node]);
  if (found?.bitmaps.includes(TRACKING) !== true) return undefined;
  if (!found.bitmaps.includes(SETTLED))
    await execute("block-dirty-bitmap-add", { node, name: SETTLED, granularity: found.regionBytes, disabled: true });
  await execute("block-dirty-bitmap-merge", { node, target: SETTLED, bitmaps: [TRACKING] });
  return SETTLED;
}

async function inspect(execute: Execute, nodes: readonly string[]): Promise<readonly TrackedNode[]> {
  const found = await query(execute, "query-named-block-nodes", { flat: true });
  return found
    .filter((each) => nodes.includes(each["node-name"]))
    .map(({ "node-name": node, image, "dirty-bitmaps": all = [] }) => {
      const fittingBytes = 2 ** Math.ceil(Math.log2((image?.["virtual-size"] ?? 0) / MAXIMUM_REGIONS));
      const bitmaps = [TRACKING, SETTLED].filter((name) => all.some((bitmap) => bitmap.name === name));
      return { node, regionBytes: Math.max(SMALLEST_REGION_BYTES, fittingBytes), bitmaps };
    });
}
