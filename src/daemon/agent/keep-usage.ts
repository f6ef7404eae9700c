/** Keeps the histories of usage in a file while the daemon restarts. Losing it costs only them. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { usageFigures } from "#model/usage.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { UsageHistories } from "#agent/usage/usage-recorder.ts";
import { UsageRing } from "#agent/usage/usage-ring.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const FILE = "usage.json";
const SAVE_INTERVAL_MS = 5 * 60_000;
/** Another version may have other figures, or another order. */
const LAYOUT = usageFigures.join();

const ringSchema = z.string().transform((text) => UsageRing.fromBytes(Buffer.from(text, "base64")) ?? new UsageRing());
const fileSchema = z.object({
  layout: z.literal(LAYOUT),
  node: ringSchema,
  vms: z.array(z.tuple([z.string(), z.object({ ring: ringSchema, timeMs: z.number() })])),
});

/** Undefined: it is missing, damaged, or of another version. */
export async function readEarlierUsage({ config }: StartEnvironment): Promise<UsageHistories | undefined> {
  try {
    const { node, vms } = fileSchema.parse(JSON.parse(await readFile(join(config.node.dataDir, FILE), "utf8")));
    return { node, vms: new Map(vms) };
  } catch {
    return undefined;
  }
}

/** Saves them when the daemon stops, and now and then in case it crashes. */
export function keepUsage(
  { config, clock, tasks }: StartEnvironment,
  histories: UsageHistories,
  lifecycle: Lifecycle,
): void {
  const task = { name: "usage", warning: "could not save the history of usage" } as const;
  const save = (): Promise<void> => replaceVolatileFile(join(config.node.dataDir, FILE), encode(histories));
  const saving = tasks.repeat({ ...task, clock, backoff: SAVE_INTERVAL_MS }, () => save().then(() => SAVE_INTERVAL_MS));
  saving.start(SAVE_INTERVAL_MS);
  async function stop(): Promise<void> {
    await saving.stop();
    await tasks.run(task, save).ended;
  }
  lifecycle.started("history of usage", stop);
}

function encode({ node, vms }: UsageHistories): string {
  const textOf = (ring: UsageRing): string => ring.toBytes().toString("base64");
  const entries = [...vms].map(([vmId, { ring, timeMs }]) => [vmId, { ring: textOf(ring), timeMs }]);
  return JSON.stringify({ layout: LAYOUT, node: textOf(node), vms: entries });
}
