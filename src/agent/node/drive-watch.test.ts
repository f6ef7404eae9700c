import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Drive } from "#disks/memory/drive.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createDriveWatch } from "./drive-watch.ts";

const IO_ERROR = { reason: "disk_error", message: "Input/output error" } as const;

function startWatch(context: TestContext) {
  const clock = createManualClock();
  const stopped = new AbortController();
  const drive = Object.assign(new Drive(), { delayMs: 0, isBusy: false });
  const probeDrive = async () => {
    await clock.delay(drive.delayMs);
    await drive.awaitTurn(clock, stopped.signal);
    return drive.writeError;
  };
  const countDriveWrites = (): number => (drive.isBusy ? Math.floor(clock.monotonicMs() / 10) : 0);
  const options = { clock, telemetry: createMemoryTelemetry(), stopped: stopped.signal, onChange() {} };
  const watch = createDriveWatch({ ...options, runtime: { probeDrive, countDriveWrites } });
  watch.start();
  context.after(() => stopped.abort());
  const kindAfter = (seconds: number) => clock.advance(seconds * 1000).then(() => watch.fault?.kind);
  return { drive, watch, kindAfter };
}

test("a drive that has failed is suspect for a minute, and for twice as long after a relapse", async (context) => {
  const { drive, kindAfter } = startWatch(context);
  for (const probationSeconds of [60, 120, 240, 240]) {
    drive.state = "failing";
    assert.equal(await kindAfter(2), "failing");
    drive.state = "well";
    assert.equal(await kindAfter(probationSeconds - 2), "suspect");
    assert.equal(await kindAfter(4), undefined);
  }
});

test("a full drive is well as soon as it has room", async (context) => {
  const { drive, kindAfter } = startWatch(context);
  drive.state = "full";
  assert.equal(await kindAfter(2), "full");
  drive.state = "well";
  assert.equal(await kindAfter(2), undefined);
});

test("one write may take nine seconds, but not eleven", async (context) => {
  const { drive, kindAfter } = startWatch(context);
  drive.state = "hanging";
  assert.equal(await kindAfter(9), undefined);
  drive.state = "well";
  assert.equal(await kindAfter(3), undefined);
  drive.state = "hanging";
  assert.equal(await kindAfter(12), "hanging");
});

test("a drive on which each write takes three seconds is slow", async (context) => {
  const { drive, kindAfter } = startWatch(context);
  drive.delayMs = 3000;
  assert.equal(await kindAfter(8), undefined);
  assert.equal(await kindAfter(8), "slow");
});

test("a drive that is busy with other writes is well, although each probe takes half a minute", async (context) => {
  const { drive, kindAfter } = startWatch(context);
  Object.assign(drive, { delayMs: 30_000, isBusy: true });
  for (let step = 0; step < 30; step++) assert.equal(await kindAfter(5), undefined);
});

test("a busy drive hangs when it stops completing writes, or when a probe takes two minutes", async (context) => {
  const [stopping, endless] = [startWatch(context), startWatch(context)];
  for (const { drive, kindAfter } of [stopping, endless]) {
    Object.assign(drive, { state: "hanging", isBusy: true });
    assert.equal(await kindAfter(60), undefined);
  }
  stopping.drive.isBusy = false;
  assert.equal(await stopping.kindAfter(12), "hanging");
  assert.equal(await endless.kindAfter(62), "hanging");
});

test("the error of one guest makes the drive only suspect, until a minute after that guest is gone", async (context) => {
  const { watch, kindAfter } = startWatch(context);
  watch.followGuest("vm-1", IO_ERROR);
  assert.deepEqual(watch.fault, { kind: "suspect", message: IO_ERROR.message });
  assert.equal(await kindAfter(100), "suspect");
  watch.followGuest("vm-1", undefined);
  assert.equal(await kindAfter(55), "suspect");
  assert.equal(await kindAfter(10), undefined);
});
