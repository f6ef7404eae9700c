import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import type { MachineEvent } from "../../runtime.ts";
import { createGuestPause } from "./guest-pause.ts";
import type { QmpEvent } from "../monitor/qmp-client.ts";

/** Behaves as QEMU does with `werror=stop`: a guest that writes to a broken disk is halted. */
function createGuest() {
  const clock = createManualClock();
  const reported: string[] = [];
  let disk = "works";
  let isRunning = true;
  let preparation = Promise.resolve();
  let clockCorrections = 0;
  /** A run state that only QEMU enters. */
  let special: string | undefined;

  const emit = (name: string, data: QmpEvent["data"] = {}): void => pause.onEvent({ name, data });

  function halt(): void {
    if (isRunning) emit("STOP");
    isRunning = false;
  }

  function write(): void {
    if (disk === "works") return;
    emit("BLOCK_IO_ERROR", { action: "stop", "node-name": "disk0", nospace: disk === "full", reason: disk });
    halt();
  }

  const pause = createGuestPause({
    clock,
    tasks: strictTasks(),
    vmId: "vm",
    disks: ["root"],
    hasRoom: async () => disk !== "full",
    beforeRunning: () => preparation,
    hasEnded: () => false,
    report: (event) => reported.push(describeEvent(event)),
    onRunning: () => void clockCorrections++,
    onBroken: () => reported.push("broken"),
    async execute(command) {
      if (command === "system_wakeup") special = undefined;
      if (command === "stop") halt();
      if (command === "cont") {
        if (!isRunning) emit("RESUME");
        isRunning = true;
        write();
      }
      return { status: special ?? (isRunning ? "running" : "paused") };
    },
  });
  return {
    pause,
    clock,
    reported,
    agent: { freeze: async () => undefined, thaw: async () => undefined },
    isRunning: () => isRunning,
    clockCorrections: () => clockCorrections,
    runState: () => special,
    async enter(runState: string, event = "STOP") {
      special = runState;
      emit(event);
      await clock.advance(0);
    },
    setDisk(state: "works" | "full" | "broken") {
      disk = state;
      if (isRunning) write();
    },
    failRead: () => emit("BLOCK_IO_ERROR", { action: "report", operation: "read", "node-name": "disk0" }),
    /** The guest cannot run until the returned function is called. */
    delayRunning(): () => void {
      const { promise, resolve } = Promise.withResolvers<void>();
      preparation = promise;
      return resolve;
    },
  };
}

function describeEvent(event: MachineEvent): string {
  return event.kind === "paused" && event.fault !== undefined ? `paused: ${event.fault.reason}` : event.kind;
}

describe("a guest whose disk fails", () => {
  test("is paused, and continues by itself when the disk works again", async () => {
    const { clock, reported, isRunning, setDisk } = createGuest();
    setDisk("full");
    await clock.advance(60_000);
    assert.deepEqual(reported, ["paused: disk_full"], "retries are not reported");
    setDisk("works");
    await clock.advance(31_000);
    assert.deepEqual(reported, ["paused: disk_full", "resumed"]);
    assert.equal(isRunning(), true);
  });

  test("reports the reason again when it changes", async () => {
    const { clock, reported, setDisk } = createGuest();
    setDisk("full");
    await clock.advance(5_000);
    setDisk("broken");
    await clock.advance(31_000);
    assert.deepEqual(reported, ["paused: disk_full", "paused: disk_error"]);
  });

  test("stays paused if a user pauses it meanwhile", async () => {
    const { pause, clock, reported, isRunning, setDisk } = createGuest();
    setDisk("full");
    await pause.pause();
    setDisk("works");
    await clock.advance(60_000);
    assert.deepEqual(reported, ["paused: disk_full", "paused"]);
    assert.equal(isRunning(), false);
    await pause.resume();
    assert.equal(reported.at(-1), "resumed");
  });

  test("stays paused if a user pauses it while it is about to continue", async () => {
    const { pause, clock, reported, isRunning, setDisk, delayRunning } = createGuest();
    setDisk("full");
    setDisk("works");
    const allowRunning = delayRunning();
    await clock.advance(1_000);
    const paused = pause.pause();
    allowRunning();
    await paused;
    await clock.advance(60_000);
    assert.equal(isRunning(), false);
    assert.deepEqual(reported, ["paused: disk_full", "paused"]);
  });
});

describe("a guest that is saved", () => {
  test("is not reported as paused", async () => {
    const { pause, agent, reported, isRunning } = createGuest();
    await pause.whileFrozen(agent, async () => {
      assert.equal(isRunning(), false);
      assert.equal(pause.isHalted, true);
    });
    assert.equal(isRunning(), true);
    assert.deepEqual(reported, []);
  });

  test("is paused if saving it has filled its disk", async () => {
    const { pause, clock, agent, reported, isRunning, setDisk } = createGuest();
    await pause.whileFrozen(agent, async () => setDisk("full"));
    assert.deepEqual(reported, ["paused: disk_full"]);
    setDisk("works");
    await clock.advance(5_000);
    assert.deepEqual(reported, ["paused: disk_full", "resumed"]);
    assert.equal(isRunning(), true);
  });

  for (const leave of ["halt", "leave"] as const) {
    test(`is paused if its disk is full when it has to continue after a failure (${leave})`, async () => {
      const { pause, clock, reported, isRunning, setDisk } = createGuest();
      const failing = pause[leave](async (execute) => {
        await execute("stop");
        setDisk("full");
        throw new Error("no room for its memory");
      });
      await assert.rejects(failing, /no room/);
      assert.deepEqual(reported, ["paused: disk_full"]);
      setDisk("works");
      await clock.advance(5_000);
      assert.equal(isRunning(), true);
    });
  }

  test("continues with the right time if it cannot be suspended, or stays although it was sent", async () => {
    const { pause, isRunning, clockCorrections } = createGuest();
    await assert.rejects(
      pause.halt(async () => {
        throw new Error("no room for its memory");
      }),
      /no room/,
    );
    assert.deepEqual([isRunning(), clockCorrections()], [true, 1]);
    await pause.leave(async (execute) => void (await execute("stop")));
    assert.equal(isRunning(), false);
    await pause.resume();
    assert.deepEqual([isRunning(), clockCorrections()], [true, 2]);
    await pause.halt(async () => undefined);
    assert.equal(isRunning(), false);
  });
});

describe("a guest that QEMU halts by itself", () => {
  for (const runState of ["internal-error", "guest-panicked", "shutdown", "watchdog"]) {
    test(`has crashed in the state ${runState}, and is never shown as paused`, async () => {
      const { enter, reported } = createGuest();
      await enter(runState);
      assert.deepEqual(reported, ["broken"]);
    });
  }

  test("has also crashed if that happened while no daemon ran", async () => {
    const { pause, reported } = createGuest();
    await pause.adopt("broken");
    assert.deepEqual(reported, ["broken"]);
  });

  test("is paused if it can continue", async () => {
    const { enter, reported } = createGuest();
    await enter("debug");
    assert.deepEqual(reported, ["paused"]);
  });

  test("is not paused if QEMU resumes it while a new daemon takes it over", async () => {
    const { pause, reported } = createGuest();
    pause.onEvent({ name: "RESUME", data: {} });
    await pause.adopt("halted");
    assert.deepEqual([pause.isHalted, reported], [false, []]);
  });

  test("is not paused if QEMU resumes it just after it has named the reason of the halt", async () => {
    const { enter, pause, reported } = createGuest();
    const halted = enter("finish-migrate");
    pause.onEvent({ name: "RESUME", data: {} });
    await halted;
    assert.deepEqual([pause.isHalted, reported], [false, []]);
  });

  test("is woken when it has suspended itself to memory", async () => {
    const { enter, reported, runState } = createGuest();
    await enter("suspended", "SUSPEND");
    assert.deepEqual([runState(), reported], [undefined, []]);
  });
});

describe("a guest that is being paused", () => {
  test("stays halted if a snapshot or a backup begins meanwhile", async () => {
    const { pause, isRunning, reported } = createGuest();
    await Promise.all([pause.pause(), pause.whileHalted(async () => undefined)]);
    assert.deepEqual([isRunning(), reported], [false, ["paused"]]);
  });

  test("stays halted if both have waited for an earlier halt", async () => {
    const { pause, clock, isRunning, reported } = createGuest();
    const earlier = pause.whileHalted(() => clock.delay(10));
    await clock.advance(0);
    await Promise.all([earlier, pause.whileHalted(async () => undefined), pause.pause(), clock.advance(10)]);
    assert.deepEqual([isRunning(), reported], [false, ["paused"]]);
  });
});

test("a guest whose memory is saved stays halted after a change of its snapshots", async () => {
  const { pause, enter, isRunning } = createGuest();
  await pause.halt(() => enter("postmigrate"));
  await pause.whileHalted(async () => undefined);
  assert.equal(isRunning(), false);
});

describe("a guest that reads a bad sector", () => {
  test("is halted once, so that a copy can take over, and then runs on although the sector stays bad", async () => {
    const guest = createGuest();
    guest.failRead();
    await guest.clock.advance(2_000);
    assert.deepEqual([guest.isRunning(), guest.reported], [false, ["paused: disk_error"]]);
    await guest.clock.advance(1_100);
    for (let second = 0; second < 60; second++) {
      guest.failRead();
      await guest.clock.advance(1_000);
      assert.ok(guest.isRunning());
    }
    assert.deepEqual(guest.reported, ["paused: disk_error", "resumed"]);
  });

  test("stays halted if its writes fail too", async () => {
    const guest = createGuest();
    guest.failRead();
    await guest.clock.advance(0);
    guest.setDisk("broken");
    await guest.clock.advance(60_000);
    assert.deepEqual([guest.isRunning(), guest.reported], [false, ["paused: disk_error", "paused: disk_error"]]);
  });
});
