/** Version 0.1.0 left the last hours of usage in a file of its own. This moves them into the history, once. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { matchJson } from "#base/json.ts";
import { unlessMissing } from "#base/system-error.ts";
import { NODE_SERIES, seriesOfVm, sumsOfUsage } from "#agent/usage/usage-chart.ts";
import { joinRings, readRing } from "#model/earlier-rings.ts";
import { type Charts, type ChartSeries, olderUsage, recentUsage, usageFigures } from "#model/usage.ts";

const FIGURES = usageFigures.slice(0, usageFigures.indexOf("networkTransmitBytesPerSecond") + 1);
const fileSchema = z.object({
  layout: z.literal(FIGURES.join()),
  node: z.string(),
  vms: z.array(z.tuple([z.string(), z.object({ ring: z.string() })])),
});

/** @param pause lets the history write what it has got */
export async function importUsage(dataDir: string, charts: Charts, pause: () => Promise<void>): Promise<void> {
  const path = join(dataDir, "usage.json");
  const text = await unlessMissing(readFile(path, "utf8"));
  if (text === undefined) return;
  await rm(path);
  const saved = matchJson(fileSchema, text);
  if (saved === undefined) return;
  const ofVms = saved.vms.map(([vmId, { ring }]): [ChartSeries, string] => [seriesOfVm({ vmId, project: "" }), ring]);
  for (const [series, ring] of [[NODE_SERIES, saved.node] as const, ...ofVms]) {
    const recent = readRing(Uint8Array.fromBase64(ring), recentUsage, FIGURES.length);
    const older = readRing(recent.rest, olderUsage, FIGURES.length);
    for (const { timeMs, sums, steps } of joinRings(recent.points, older.points)) {
      const known = FIGURES.map((figure, index) => [figure, sums[index]] as const).filter(
        ([, mean]) => !Number.isNaN(mean),
      );
      charts.add(series, { timeMs, sums: sumsOfUsage(Object.fromEntries(known), steps) });
    }
    await pause();
  }
}
