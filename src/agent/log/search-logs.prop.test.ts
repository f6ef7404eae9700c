import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import fc from "fast-check";
import { nodeVmLogDropped } from "#gen/telemetry/metrics.ts";
import { type KeptLogLimits, keptLogLimits } from "#model/log/kept-logs.ts";
import { cursorAfter, entriesOfPage } from "#model/log/log-page.ts";
import type { LogCursor, LogFilter } from "#model/log/log-query.ts";
import { createMemoryLogFiles, type MemoryLogFiles } from "#runtime/log-files.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { anAssignment, noPeerNodes } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createLogCourier } from "./log-courier.ts";
import { createLogSearch } from "./search-logs.ts";

interface Wanted extends Partial<LogFilter> {
  readonly name?: string;
  readonly projectId?: string;
  readonly isBackward?: boolean;
  readonly pageSize?: number;
}

/** @param kept the files of an earlier daemon */
function aNode(t: TestContext, limits: Partial<KeptLogLimits> = {}, kept?: MemoryLogFiles) {
  const clock = createManualClock();
  const telemetry = createMemoryTelemetry();
  let writeTimeMs = 1;
  const logFiles = kept ?? createMemoryLogFiles({ now: () => writeTimeMs });
  const logs = createLogCourier({
    ...{ logFiles, clock, telemetry, peerNodes: noPeerNodes, stopped: t.signal },
    keptLimits: { ...keptLogLimits, ...limits },
    findVm: () => undefined,
    controlPlane: { findLogDestination: async () => ({ kind: "discard" }) },
  });
  const search = createLogSearch({ logFiles, logs, clock: createSystemClock() });

  function write(vmId: string, line: string, timeMs = writeTimeMs + 1): void {
    writeTimeMs = timeMs;
    logFiles.write(vmId, `${line}\n`);
  }

  async function remove(
    vmId: string,
    name = "web",
    projectId = "shop",
    kind: "group" | "job" = "group",
  ): Promise<void> {
    const owner = { kind, id: name, name, version: 1 } as const;
    await logs.leave(anAssignment({ vmId, vmName: vmId, projectId, owner, operationKind: "delete" }));
    await clock.advance(1);
  }

  async function pages({ name = "web", projectId = "shop", isBackward = false, pageSize = 1000, ...rest }: Wanted) {
    const filter = { sinceMs: 0, untilMs: 0, search: "", version: 0, severity: "", traceId: "", origins: [], ...rest };
    const query = {
      projectId,
      present: [],
      deleted: { kind: "", name, select: [] },
      deletedLimit: 9,
      filter,
      pageSize,
    };
    const all: string[][] = [];
    for (let cursor: LogCursor = { isBackward, hasBegun: false, startTimeMs: 0, offsets: [] }; ;) {
      const page = await search({ ...query, cursor }, t.signal);
      all.push(entriesOfPage(page, cursor).map(({ text }) => text));
      if (page.horizon === undefined) return isBackward ? all.toReversed() : all;
      cursor = cursorAfter(page, cursor);
    }
  }

  const dropped = (reason: string) =>
    telemetry.series(nodeVmLogDropped).find(({ attributes }) => attributes["error.type"] === reason)?.value;
  return {
    clock,
    logFiles,
    write,
    remove,
    pages,
    dropped,
    read: async (wanted: Wanted = {}) => (await pages(wanted)).flat(),
  };
}

describe("the pages of a search", () => {
  const someLines = fc.array(
    fc.record({ vmId: fc.constantFrom("a", "b", "c"), length: fc.constantFrom(0, 16_000), timeMs: fc.nat(9) }),
    { maxLength: 60, size: "max" },
  );
  const aPaging = fc.record({ isBackward: fc.boolean(), pageSize: fc.integer({ min: 1, max: 50 }) });

  for (const clockJumps of [false, true]) {
    test(`have each line once, ${clockJumps ? "also if the clock jumps" : "in the order of time"}`, (t) =>
      fc.assert(
        fc.asyncProperty(someLines, aPaging, fc.nat(40), async (lines, paging, skipped) => {
          const { write, remove, read } = aNode(t);
          const sinceMs = clockJumps ? skipped % 10 : skipped;
          const timesMs = lines.map(({ timeMs }, index) => (clockJumps ? timeMs : index));
          for (const [index, { vmId, length }] of lines.entries()) {
            write(vmId, `${index}${" ".repeat(length)}`, timesMs[index]);
          }
          for (const vmId of ["a", "b", "c"]) await remove(vmId);
          const found = (await read({ ...paging, sinceMs })).map(Number);
          const wanted = timesMs.flatMap((timeMs, index) => (timeMs >= sinceMs ? index : []));
          assert.deepEqual(clockJumps ? found.toSorted((a, b) => a - b) : found, wanted);
        }),
      ));
  }

  test("have a long or slow line in one piece, with its level and all its characters", async (t) => {
    const { logFiles, remove, read } = aNode(t);
    const long = JSON.stringify({ message: "€".repeat(30_000), level: "error" });
    for (const piece of [`${long}\n`, "ERROR: connecting... ", "failed\nlogin: ", "[    9.000000] Kernel panic\n"])
      logFiles.write("a", piece);
    await remove("a");
    for (const isBackward of [false, true]) {
      const errors = await read({ isBackward, pageSize: 1, severity: "error" });
      assert.deepEqual(errors, [long, "ERROR: connecting... failed", "[    9.000000] Kernel panic"]);
    }
  });

  test("each take a limited amount of work, and together find a line behind a flood", async (t) => {
    const { write, remove, pages } = aNode(t);
    write("a", `${"y\n".repeat(100_000)}needle`);
    await remove("a");
    assert.deepEqual(await pages({ search: "needle" }), [[], [], ["needle"]]);
  });
});

describe("the logs of deleted VMs", () => {
  test("expire, and leave no file", async (t) => {
    const { write, remove, read, clock, logFiles, dropped } = aNode(t, { ageMs: 3_600_000 });
    write("a", "last");
    await remove("a");
    await clock.advance(3_500_000);
    assert.deepEqual(await read(), ["last"]);
    await clock.advance(800_000);
    assert.deepEqual([await read(), await logFiles.vmIds(), dropped("expired")], [[], [], 10]);
  });

  test("outlast a clock that is wrong for days", async (t) => {
    const dayMs = 24 * 3_600_000;
    const { write, remove, read, clock } = aNode(t, { ageMs: 14 * dayMs });
    write("a", "last");
    await remove("a");
    for (const stepMs of [30 * dayMs, -60 * dayMs]) {
      clock.setTime(clock.now() + stepMs);
      await clock.advance(1.1 * dayMs);
      assert.deepEqual(await read(), ["last"]);
    }
  });

  test("are found by the time of their lines, although the clock was behind at the deletion", async (t) => {
    const { write, remove, read, clock } = aNode(t);
    const sinceMs = clock.now();
    write("a", "in time", sinceMs);
    clock.setTime(1000);
    write("a", "in 1970", 1000);
    await remove("a");
    assert.deepEqual(await read({ sinceMs }), ["in time"]);
  });

  test("keep their age when the daemon starts again, also with a clock that is a month ahead", async (t) => {
    const dayMs = 24 * 3_600_000;
    const first = aNode(t, { ageMs: 4 * dayMs });
    first.write("a", "last");
    await first.remove("a");
    await first.clock.advance(1.1 * dayMs);
    const { read, clock, logFiles } = aNode(t, { ageMs: 4 * dayMs }, first.logFiles);
    clock.setTime(clock.now() + 30 * dayMs);
    await clock.advance(2.8 * dayMs);
    assert.deepEqual(await read(), ["last"]);
    await clock.advance(0.2 * dayMs);
    assert.deepEqual([await read(), await logFiles.vmIds()], [[], []]);
  });

  test("are reached with `until`, even if there are more newer ones than a query reads", async (t) => {
    const { write, remove, read, clock } = aNode(t);
    const startMs = clock.now();
    for (let run = 0; run < 30; run++) {
      write(`${run}`, `run ${run}`, clock.now());
      await remove(`${run}`);
    }
    assert.deepEqual(await read({ untilMs: startMs + 1 }), ["run 0", "run 1"]);
  });

  test("of a job expire later", async (t) => {
    const { write, remove, read, clock } = aNode(t, { ageMs: 3_600_000, jobAgeMs: 7_200_000 });
    write("a", "last");
    await remove("a", "web", "shop", "job");
    await clock.advance(7_100_000);
    assert.deepEqual(await read(), ["last"]);
    await clock.advance(800_000);
    assert.deepEqual(await read(), []);
  });

  test("lose their beginning before any is dropped, and only in the largest project", async (t) => {
    const { write, remove, read, dropped } = aNode(t, { bytes: 5_000, tailBytes: 100 });
    for (const line of ["x".repeat(500), "end"]) write("other", line);
    await remove("other", "web", "blog");
    for (const line of ["x".repeat(6_000), "last words"]) write("flood", line);
    await remove("flood");
    assert.deepEqual(await read(), ["6006 bytes of the log are no longer available", "last words"]);
    assert.deepEqual(await read({ projectId: "blog" }), ["x".repeat(500), "end"]);
    assert.equal(dropped("no_room"), 6_022 - 100);
  });

  test("of a failed release are not displaced by the many VMs of another owner", async (t) => {
    const { write, remove, read } = aNode(t, { count: 3 });
    write("canary", "failed");
    await remove("canary");
    for (const run of ["1", "2", "3", "4"]) {
      write(run, run);
      await remove(run, "often");
    }
    assert.deepEqual([await read(), await read({ name: "often" })], [["failed"], ["3", "4"]]);
  });
});
