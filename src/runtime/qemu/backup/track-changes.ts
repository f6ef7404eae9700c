/**
 * Records what a guest changes between two backups, in one of QEMU's dirty bitmaps for each disk and series.
 *
 * A bitmap begins before the moment of its backup, and is read after the moment of the next one, so it can only have too
 * much. Bitmaps are not stored in the disks. They end with QEMU, and so never meet a crash, a restored snapshot or another
 * node; the next backup then reads everything, but still sends only what is new.
 *
 * A stored bitmap would be useless after a crash, and then block a resize. A valid one would block the restore of a
 * snapshot.
 */
import { succeeds } from "#base/waiting.ts";
import type { ChangeHint } from "#model/backup/archive.ts";
import type { ReadRequest } from "../../disk-backups.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { query } from "../monitor/qmp-query.ts";

export interface ChangeTracking {
  readonly hint: ChangeHint;
  /** Call it after the moment. @returns a bitmap with the changes since `hint.since`. Undefined: they are unknown */
  settle(node: string): Promise<string | undefined>;
  /** Keeps the bitmaps from which the next backup continues. After a failure, the others are removed later. */
  end(isComplete: boolean): Promise<void>;
}

/** A copy that records nothing, as an export needs it. */
const SETTLED = "backup/changes";
const GRANULARITY_BYTES = 2 ** 20;

/** Call it before the moment. */
export async function trackChanges(
  execute: Execute,
  nodes: readonly string[],
  { series, backupId }: NonNullable<ReadRequest["tracking"]>,
  mark: string,
): Promise<ChangeTracking> {
  const prefix = `backup/${encodeURIComponent(series)}/`;
  const own = `${prefix}${backupId}/${mark}`;
  const found = (await query(execute, "query-named-block-nodes", { flat: true }))
    .filter((node) => nodes.includes(node["node-name"]))
    .flatMap((node) => (node["dirty-bitmaps"] ?? []).map(({ name = "" }) => ({ node: node["node-name"], name })))
    .filter(({ name }) => name.startsWith(prefix) || name === SETTLED);
  // QEMU lists the newest first. If a daemon ended during a backup, the oldest belongs to the last complete one.
  const base = found.findLast(({ name }) => name !== SETTLED)?.name;
  const [earlierId = "", earlierMark = ""] = base?.slice(prefix.length).split("/") ?? [];
  const bases = found.filter(({ name }) => name === base);
  for (const bitmap of found.filter(({ name }) => name !== base)) await execute("block-dirty-bitmap-remove", bitmap);
  for (const node of nodes)
    await execute("block-dirty-bitmap-add", { node, name: own, granularity: GRANULARITY_BYTES });
  return {
    hint: { mark, since: base === undefined ? undefined : { backupId: earlierId, mark: earlierMark } },
    async settle(node) {
      if (!bases.some((bitmap) => bitmap.node === node)) return undefined;
      await execute("block-dirty-bitmap-add", { node, name: SETTLED, granularity: GRANULARITY_BYTES, disabled: true });
      await execute("block-dirty-bitmap-merge", { node, target: SETTLED, bitmaps: [base] });
      return SETTLED;
    },
    async end(isComplete) {
      const outdated = isComplete ? bases : nodes.map((node) => ({ node, name: own }));
      for (const bitmap of outdated) await succeeds(execute("block-dirty-bitmap-remove", bitmap));
    },
  };
}
