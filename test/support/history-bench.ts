/** A history with real files in a folder of its own, in this thread and with a clock that the test sets. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type HistoryLimits, openHistoryFiles } from "#history/history-files.ts";
import { createDiskFolder } from "#history/history-folder.ts";
import { linkDirectly } from "#history/history-link.ts";
import { createHistory } from "#history/history.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { TraceQuery } from "#model/telemetry/trace-search.ts";
import type { SpansOfVm } from "#telemetry/span-keeper.ts";
import { aGuestSpan, type GuestSpanOptions, tracesRequest } from "./guest-requests.ts";
import { createManualClock } from "./manual-clock.ts";
import { readSpans } from "./memory-history.ts";
import { createMemoryTelemetry } from "./memory-telemetry.ts";

export const ANY_TRACE: TraceQuery = {
  ...{ projects: undefined, vmId: "", group: "", route: "", text: "", attributes: {}, minimumDurationMs: 0 },
  ...{ onlyFailed: false, withChecks: false, withoutGuests: false, withoutNodes: false, order: "newest", limit: 200 },
};
export const FAILED = { "http.response.status_code": "500" };
export const SEALING_MS = 10 * 60_000;

export const newTraceId = (): string => randomBytes(16).toString("hex");

export function aVm(vmName: string, project = "shop", group?: string): SpansOfVm["vm"] {
  return {
    vmId: `id-${vmName}`,
    vmName,
    project,
    owner: group === undefined ? undefined : { kind: "group", name: group, version: 1 },
  };
}

export function openHistoryBench(context: TestContext, given: Partial<HistoryLimits> = {}) {
  const directory = mkdtempSync(join(tmpdir(), "blixard-history-"));
  const limits = { ...telemetryDefaults.history, ...given };
  const [clock, telemetry, disk] = [createManualClock(), createMemoryTelemetry(), { freeBytes: 2 ** 40 }];
  const folder = { ...createDiskFolder(directory), space: () => ({ ...disk, reserveBytes: 2 ** 30 }) };
  const open = () =>
    createHistory({
      link: linkDirectly(openHistoryFiles(folder, limits, clock)),
      limitBytes: limits.bytes,
      clock,
      telemetry,
    });
  const bench = {
    ...{ directory, folder, clock, telemetry, disk },
    history: open(),
    /** Spans end now unless they say otherwise. */
    send(
      vm: SpansOfVm["vm"],
      spans: readonly GuestSpanOptions[],
      { service = "shop", ...more }: Partial<SpansOfVm> & { service?: string } = {},
    ): void {
      const timed = spans.map((span) => aGuestSpan({ startTimeMs: clock.now() - (span.durationMs ?? 5), ...span }));
      const bytes = tracesRequest(timed, { "service.name": service, "blixard.vm.id": vm.vmId });
      bench.history.spans.keepOfVm({ vm, request: { bytes, items: spans.length }, ...more });
    },
    /** Sends about so much that cannot be compressed. Returns the IDs of the traces. */
    async flood(
      vm: SpansOfVm["vm"],
      mebibytes: number,
      attributes: Readonly<Record<string, string>> = {},
    ): Promise<string[]> {
      const traceIds: string[] = [];
      for (let batch = 0; batch < 4 * mebibytes; batch++) {
        const spans = Array.from({ length: 16 }, () => ({
          traceId: newTraceId(),
          attributes: { ...attributes, noise: randomBytes(16_384).toString("base64") },
        }));
        traceIds.push(...spans.map(({ traceId }) => traceId));
        bench.send(vm, spans);
        await bench.pass(1);
      }
      return traceIds;
    },
    async pass(durationMs: number): Promise<void> {
      await bench.history.flush();
      await clock.advance(durationMs);
      await bench.history.flush();
    },
    async restart(meanwhile?: () => void): Promise<void> {
      await bench.history.stop();
      meanwhile?.();
      bench.history = open();
    },
    namesOf: async (traceId: string, projects?: readonly string[]) =>
      (await readSpans(bench.history, traceId, projects)).map(({ name }) => name),
    /** Returns them in the order of the query. */
    async list(query: Partial<TraceQuery> = {}) {
      const { traces, isPartial } = await bench.history.traces.search({ ...ANY_TRACE, ...query });
      assert.equal(isPartial, false);
      return traces.toReversed();
    },
  };
  context.after(async () => {
    await bench.history.stop();
    rmSync(directory, { recursive: true });
  });
  return bench;
}
