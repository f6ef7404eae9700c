import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReadinessSource } from "#model/vm/vm.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { guestEnded } from "./guest-end.ts";
import { guestBecameReady, launchBegan, machineLaunched, machineReported } from "./machine-observation.ts";
import { newObservation, type VmObservation } from "./vm-observation.ts";

/** State and reason after five reboots, each 90 s after the guest's start. */
function rebootSlowly(source: ReadinessSource): readonly [string, string] {
  const assignment = anAssignment();
  const exit = { cause: "reboot", exitCode: 0, signal: undefined, detail: "" } as const;
  let observed = newObservation(0);
  for (let reboot = 0; reboot < 5; reboot++) {
    const startMs = reboot * 100_000;
    const at = (afterMs: number) => ({ timeMs: startMs + afterMs, monotonicMs: startMs + afterMs });
    const machine = { instanceId: `run-${reboot}`, startTimeMs: startMs, publishedPorts: [] };
    observed = machineLaunched(launchBegan(observed, assignment, reboot > 0, startMs), machine, 120_000, at(0));
    observed = guestEnded(guestBecameReady(observed, source, at(0)), assignment, { ...exit, timeMs: 0 }, at(90_000));
  }
  return [observed.state, observed.reason];
}

test("a guest without reports counts as healthy only after its boot time, so early reboots are a loop", () => {
  assert.deepEqual(rebootSlowly("hypervisor"), ["failed", "reboot_loop"]);
  assert.deepEqual(rebootSlowly("guest"), ["preparing", "guest_rebooted"]);
});

test("the message about a panic says once that the kernel panicked", () => {
  const detail = "the guest's kernel panicked: Fatal exception";
  const exit = { cause: "panic", exitCode: undefined, signal: undefined, detail, timeMs: 0 } as const;
  const { message } = guestEnded(newObservation(0), anAssignment(), exit, { timeMs: 0, monotonicMs: 0 });
  assert.match(message, /^the guest's kernel panicked \(Fatal exception\); /);
});

test("an orderly shutdown of the host is no failure of its guests, and no restart", () => {
  const now = { timeMs: 0, monotonicMs: 0 };
  const exit = { cause: "host_shutdown", exitCode: undefined, signal: undefined, detail: "", timeMs: 0 } as const;
  const running = { ...newObservation(0), state: "running" } as const;
  const assignment = anAssignment();
  const withPolicy = (restartPolicy: "always" | "never") => ({
    ...assignment,
    spec: { ...assignment.spec, restartPolicy },
  });
  const ended = guestEnded(running, withPolicy("always"), exit, now);
  assert.deepEqual([ended.state, ended.errorCode, ended.rest?.kind], ["preparing", undefined, "waiting"]);
  assert.equal(launchBegan(ended, assignment, true, 0).restarts, 0);
  assert.equal(guestEnded(running, withPolicy("never"), exit, now).state, "stopped");
});

test("the message about a crash has the hypervisor's own words, and the restart policy applies", () => {
  const detail = "QEMU halted the guest, and cannot continue it: KVM internal error. Suberror: 1\nRAX=0";
  const exit = { cause: "crash", exitCode: undefined, signal: undefined, detail, timeMs: 0 } as const;
  const assignment = anAssignment();
  const always = { ...assignment, spec: { ...assignment.spec, restartPolicy: "always" as const } };
  const { message } = guestEnded(newObservation(0), always, exit, { timeMs: 0, monotonicMs: 0 });
  assert.match(message, /KVM internal error\. Suberror: 1\); the node starts it again$/);
});

test("the failures of a guest's programs count only once it is ready", () => {
  const now = { timeMs: 0, monotonicMs: 0 };
  const machine = { instanceId: "run", startTimeMs: 0, publishedPorts: [] };
  const notice = { kind: "noticed", message: "", failure: "worker ended with exit code 1", timeMs: 0 } as const;
  const failThrice = (before: VmObservation) =>
    [notice, notice, notice].reduce((observed, event) => machineReported(observed, event, now), before);
  const booting = machineLaunched(launchBegan(newObservation(0), anAssignment(), false, 0), machine, 120_000, now);
  const ready = guestBecameReady(failThrice(booting), "guest", now);
  assert.equal(ready.machine?.programFailures, undefined);
  assert.equal(failThrice(ready).machine?.programFailures?.length, 3);
});

test("a guest that reports a failure every second changes its status only five times in twenty seconds", () => {
  const start = { timeMs: 0, monotonicMs: 0 };
  const machine = { instanceId: "run", startTimeMs: 0, publishedPorts: [] };
  const booting = machineLaunched(launchBegan(newObservation(0), anAssignment(), false, 0), machine, 120_000, start);
  let observed = guestBecameReady(booting, "guest", start);
  const lists = new Set<unknown>();
  for (let timeMs = 0; timeMs < 60_000; timeMs += 1000) {
    const notice = { kind: "noticed", message: "", failure: "worker ended with exit code 1", timeMs } as const;
    observed = machineReported(observed, notice, { timeMs, monotonicMs: timeMs });
    lists.add(observed.machine?.programFailures);
  }
  assert.deepEqual([lists.size, observed.machine?.programFailures?.length], [15, 5]);
});
