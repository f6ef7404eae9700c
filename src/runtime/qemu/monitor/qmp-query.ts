/** The commands of QEMU's monitor whose replies Blixard reads, with the fields that it uses. Source: QEMU's QMP reference. */
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseValue } from "#base/json.ts";
import type { Execute } from "./qmp-client.ts";

const text = z.optional(z.string());
const count = z.optional(z.number().check(z.gte(0)));

/** `qemu-img info` describes an image in the same way. */
export const imageInfo = z.object({
  "virtual-size": count,
  snapshots: z.optional(z.array(z.object({ name: z.string() }))),
});

/** A block node, and the one that has its data. */
const blockTree = z.object({
  "node-name": text,
  get parent() {
    return z.optional(blockTree);
  },
});

export type BlockTree = z.output<typeof blockTree>;

const replies = {
  "human-monitor-command": z.string(),
  "qom-get": z.int().check(z.gte(0), z.lte(255)),
  "query-block": z.array(
    z.object({
      qdev: text,
      "io-status": text,
      inserted: z.optional(z.object({ "node-name": text, iops: count, bps: count })),
    }),
  ),
  "query-block-exports": z.array(z.object({ id: z.string() })),
  "query-blockstats": z.array(
    z.object({
      ...blockTree.shape,
      qdev: text,
      stats: z.optional(
        z.object({
          rd_bytes: count,
          wr_bytes: count,
          rd_operations: count,
          wr_operations: count,
          rd_total_time_ns: count,
          wr_total_time_ns: count,
        }),
      ),
    }),
  ),
  "query-chardev": z.array(z.object({ label: z.string(), "frontend-open": z.boolean() })),
  "query-cpus-fast": z.array(z.object({ "thread-id": z.number() })),
  "query-jobs": z.array(z.object({ id: z.string(), status: z.string(), error: text })),
  "query-migrate": z.object({
    status: text,
    "error-desc": text,
    "cpu-throttle-percentage": count,
    ram: z.optional(z.object({ "dirty-sync-count": count, remaining: count })),
  }),
  "query-named-block-nodes": z.array(
    z.object({
      "node-name": z.string(),
      image: z.optional(imageInfo),
      "dirty-bitmaps": z.optional(z.array(z.object({ name: text }))),
    }),
  ),
  "query-status": z.object({ status: z.string() }),
  "query-version": z.object({ qemu: z.object({ major: z.number() }) }),
  "x-query-virtio-status": z.object({ started: z.boolean() }),
};

export type QmpReply<Command extends keyof typeof replies> = z.output<(typeof replies)[Command]>;

/** @throws BlixardError HYPERVISOR_FAILED if the reply has other types; errors of `execute` */
export async function query<Command extends keyof typeof replies>(
  execute: Execute,
  command: Command,
  args?: Readonly<Record<string, unknown>>,
): Promise<QmpReply<Command>> {
  const reply = parseValue(replies[command], await execute(command, args), (problem) => unreadable(command, problem));
  // The compiler cannot see that the schema belongs to the command.
  return reply as QmpReply<Command>;
}

/** @param command of the monitor, or a tool of QEMU */
export function unreadable(command: string, problem: string): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", `QEMU's reply to ${command} cannot be read: ${problem}`, {
    hint: "Check that Blixard supports this version of QEMU.",
  });
}
