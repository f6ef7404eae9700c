import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposableSync, readdirSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { NODE_SERIES, usageOfPoint } from "#agent/usage/usage-chart.ts";
import { fixtureFiles } from "#test/fixtures/fixture.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryHistory } from "#test/support/memory-history.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { importUsage } from "./import-usage.ts";

test("the charts that version 0.1.0 has saved are in the history after the upgrade, once", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "blixard-usage-"));
  execFileSync("tar", ["--extract", "-f", fixtureFiles("0.1.0").dataDirectory, "-C", folder.path, "./usage.json"]);
  const { vms } = JSON.parse(readFileSync(join(folder.path, "usage.json"), "utf8")) as {
    vms: [string, { timeMs: number }][];
  };
  const [vmId, { timeMs }] = vms[0] ?? assert.fail();
  const clock = createManualClock(timeMs + 60_000);
  const { charts, flush } = createMemoryHistory({ clock, telemetry: createMemoryTelemetry() });
  await importUsage(folder.path, charts, flush);
  assert.deepEqual(readdirSync(folder.path), []);
  for (const [name, historyMs] of [
    [`vm ${vmId}`, 900_000],
    [NODE_SERIES.name, 900_000],
    [NODE_SERIES.name, 365 * 86_400_000],
  ] as const) {
    const memory = (await charts.read(name, historyMs)).map((point) => usageOfPoint(point).memoryBytes ?? 0);
    assert.ok(
      memory.length > 0 && memory.every((bytes) => bytes > 2 ** 20 && bytes < 2 ** 37),
      `${name}: ${memory.join()}`,
    );
  }
});
