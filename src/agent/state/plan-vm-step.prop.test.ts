/** The plan, played with a pure executor: whatever is wanted and whatever happens, it comes to rest at what is wanted. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import type { Moment } from "#base/clock.ts";
import { bootTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import type { DesiredVmState, VmAssignment } from "#model/vm/vm.ts";
import { supersedes, planVmStep, type VmAction, type VmGoal } from "./plan-vm-step.ts";
import { guestEnded } from "./guest-end.ts";
import {
  guestBecameReady,
  launchBegan,
  machineBlocked,
  machineLaunched,
  machineLimited,
  machinePaused,
  machineResumed,
  machineStopped,
  previousRootsDeleted,
  stopBegan,
} from "./machine-observation.ts";
import {
  acknowledge,
  newObservation,
  restStopped,
  settle,
  stepFailed,
  type VmObservation,
  vmKept,
  vmRemoved,
} from "./vm-observation.ts";

const exit = (cause: VmExitCause, timeMs: number) => ({
  cause,
  exitCode: undefined,
  signal: undefined,
  timeMs,
  detail: "",
});

function assignment(overrides: Partial<VmAssignment> = {}): VmAssignment {
  return {
    vmId: "vm-1",
    project: "default",
    vmName: "web",
    spec: parseVmSpec({ image: "demo", restartPolicy: "always", bootTimeoutMs: 10_000 }),
    desiredState: "running",
    role: overrides.desiredState === "deleted" ? "former" : "primary",
    diskSets: [],
    generation: 1,
    restartGeneration: 0,
    force: false,
    cause: undefined,
    origin: undefined,
    operationId: "operation-1",
    operationKind: "create",
    operationTimeMs: 0,
    imageDigest: "sha256:00",
    imageDiskBytes: 0,
    epoch: 1,
    ...overrides,
  };
}

/** One clock is enough where nobody sets it. */
const at = (ms: number): Moment => ({ timeMs: ms, monotonicMs: ms });

interface World {
  observed: VmObservation;
  nowMs: number;
  launches: number;
}

/** Does one step as the supervisor would, with everything going well. False: at rest. */
function play(goal: VmGoal, world: World): boolean {
  const step = planVmStep(goal, world.observed, world.nowMs);
  const wanted = goal.kind === "assigned" ? goal.assignment : assignment();
  const { observed, nowMs } = world;
  switch (step.kind) {
    case "none":
      if (observed.machine?.phase !== "blocked") return false;
      // Somebody makes room on the disk.
      world.observed = machineResumed(observed, at(nowMs));
      return true;
    case "wait":
      if (observed.machine?.phase === "booting") world.observed = guestBecameReady(observed, "guest", at(nowMs));
      else world.nowMs = step.untilMs;
      return true;
    case "launch": {
      world.launches++;
      const began = launchBegan(observed, wanted, step.cause === "recovery", nowMs);
      const machine = { instanceId: `run-${world.launches}`, startTimeMs: nowMs, publishedPorts: [] };
      world.observed = machineLaunched(began, machine, bootTimeoutOf(wanted, "kvm"), at(nowMs));
      return true;
    }
    case "stop":
      world.observed = machineStopped(stopBegan(observed, wanted, step.purpose, nowMs), exit("shutdown", nowMs));
      return true;
    case "end_hung":
    case "give_up":
      world.observed = guestEnded(observed, wanted, exit("boot_timeout", nowMs), at(nowMs));
      return true;
    case "pause":
      world.observed = machinePaused(acknowledge(observed, wanted), nowMs);
      return true;
    case "suspend":
      world.observed = machineStopped(stopBegan(observed, wanted, "suspend", nowMs), exit("killed", nowMs));
      return true;
    case "resume":
      world.observed = machineResumed(acknowledge(observed, wanted), at(nowMs));
      return true;
    case "delete_previous_roots":
      world.observed = previousRootsDeleted(observed);
      return true;
    case "limit":
      world.observed = machineLimited(observed, wanted.spec);
      return true;
    case "keep_copy":
    case "follow_disk_sets":
    case "migrate":
    case "receive":
    case "drop_arrival":
    case "continue":
      return assert.fail("no other node has a part in it");
    case "restart_programs":
    case "check_programs":
      return assert.fail("it has one program");
    case "follow_volumes":
    case "await_volume":
      return assert.fail("it has no volumes");
    case "settle":
      world.observed = settle(
        step.state === undefined ? observed : restStopped(observed, wanted, false, nowMs),
        wanted,
      );
      return true;
    case "remove":
      world.observed = vmRemoved(observed);
      return true;
    case "keep":
      world.observed = vmKept(observed, nowMs);
      return true;
  }
}

const disturbances = ["exit", "ready", "pause", "block", "resume", "fail", "time"] as const;

function disturb(kind: (typeof disturbances)[number], cause: VmExitCause, goal: VmGoal, world: World): void {
  const { observed, nowMs } = world;
  const wanted = goal.kind === "assigned" ? goal.assignment : assignment();
  switch (kind) {
    case "exit":
      if (observed.machine === undefined) return;
      world.observed =
        observed.state === "stopping" || goal.kind === "orphaned"
          ? machineStopped(observed, exit(cause, nowMs))
          : guestEnded(observed, wanted, exit(cause, nowMs), at(nowMs));
      return;
    case "ready":
      world.observed = guestBecameReady(observed, "hypervisor", at(nowMs));
      return;
    case "pause":
      world.observed = machinePaused(observed, nowMs);
      return;
    case "block":
      world.observed = machineBlocked(observed, { reason: "disk_full", disk: "data", message: "" }, nowMs);
      return;
    case "resume":
      world.observed = machineResumed(observed, at(nowMs));
      return;
    case "fail":
      world.observed = stepFailed(acknowledge(observed, wanted), "HYPERVISOR_UNRESPONSIVE", nowMs + 500);
      return;
    case "time":
      world.nowMs += 20_000;
  }
}

const event = fc.oneof(
  fc.record({
    kind: fc.constant("assign" as const),
    desiredState: fc.constantFrom<DesiredVmState>("running", "stopped", "paused"),
    restart: fc.boolean(),
    force: fc.boolean(),
  }),
  fc.record({
    kind: fc.constant("disturb" as const),
    what: fc.constantFrom(...disturbances),
    cause: fc.constantFrom<VmExitCause>("shutdown", "reboot", "panic", "crash", "guardian_lost", "killed"),
  }),
  fc.record({ kind: fc.constant("step" as const), count: fc.integer({ min: 1, max: 4 }) }),
);

const MAXIMUM_STEPS = 60;

function settleDown(goal: VmGoal, world: World): void {
  for (let steps = 0; play(goal, world); steps++) {
    assert.ok(steps < MAXIMUM_STEPS, `no rest: ${JSON.stringify({ goal, observed: world.observed })}`);
  }
}

describe("the plan of a VM's steps", () => {
  test("always reaches the requested state and then stops, whatever happened before", () => {
    fc.assert(
      fc.property(
        fc.array(event, { maxLength: 25 }),
        fc.constantFrom<DesiredVmState>("running", "stopped", "paused", "deleted"),
        (events, last) => {
          const world: World = { observed: newObservation(0), nowMs: 1000, launches: 0 };
          let current = assignment();
          let goal: VmGoal = { kind: "assigned", assignment: current };
          const assign = (desiredState: DesiredVmState, restart: boolean, force: boolean): void => {
            const restartGeneration = current.restartGeneration + (restart ? 1 : 0);
            current = assignment({ desiredState, force, restartGeneration, generation: current.generation + 1 });
            goal = { kind: "assigned", assignment: current };
          };
          for (const happened of events) {
            if (happened.kind === "assign") assign(happened.desiredState, happened.restart, happened.force);
            else if (happened.kind === "disturb") disturb(happened.what, happened.cause, goal, world);
            else for (let count = 0; count < happened.count && play(goal, world); count++);
          }
          assign(last, false, false);
          settleDown(goal, world);
          const { observed } = world;
          if (last === "deleted") assert.ok(observed.removed && observed.machine === undefined);
          if (last === "stopped") assert.ok(observed.state === "stopped" && observed.machine === undefined);
          if (last === "paused") assert.ok(observed.state === "paused" && observed.machine?.phase === "paused");
          if (last === "running") assert.ok(observed.state === "running" && observed.machine?.phase === "ready");
          if (last !== "deleted") {
            assert.equal(observed.observedGeneration, current.generation);
            assert.equal(observed.settledGeneration, current.generation);
          }
          const { machine, removed } = observed;
          settleDown({ kind: "orphaned" }, world);
          assert.deepEqual([world.observed.machine, world.observed.removed], [machine, removed], "an orphan is kept");
        },
      ),
      { numRuns: 1500, seed: 1 },
    );
  });

  test("never launches a VM that should not run, or one that has a machine", () => {
    fc.assert(
      fc.property(
        fc.constantFrom<DesiredVmState>("running", "stopped", "paused", "deleted"),
        fc.boolean(),
        fc.integer({ min: 0, max: 3 }),
        (desiredState, machine, generation) => {
          const wanted = assignment({ desiredState, generation: 2, restartGeneration: generation });
          const bare = launchBegan(newObservation(0), wanted, false, 0);
          const observed = machine
            ? machineLaunched(bare, { instanceId: "run-1", startTimeMs: 0, publishedPorts: [] }, 10, at(0))
            : newObservation(0);
          const step = planVmStep({ kind: "assigned", assignment: wanted }, observed, 1_000_000);
          if (machine || desiredState === "stopped" || desiredState === "deleted") assert.notEqual(step.kind, "launch");
          if (machine) assert.notEqual(step.kind, "remove");
        },
      ),
    );
  });
});

describe("a VM's plan", () => {
  const running = (overrides: Partial<VmAssignment> = {}): World => {
    const world: World = { observed: newObservation(0), nowMs: 1000, launches: 0 };
    settleDown({ kind: "assigned", assignment: assignment(overrides) }, world);
    return world;
  };

  test("ends a guest that is not ready in time, and restarts it after a delay", () => {
    const goal: VmGoal = { kind: "assigned", assignment: assignment() };
    const world: World = { observed: newObservation(0), nowMs: 1000, launches: 0 };
    play(goal, world);
    assert.deepEqual(planVmStep(goal, world.observed, 1000), { kind: "limit" });
    play(goal, world);
    assert.deepEqual(planVmStep(goal, world.observed, 10_999), {
      kind: "wait",
      untilMs: 11_000,
      reason: "the guest boots",
    });
    assert.deepEqual(planVmStep(goal, world.observed, 11_000), { kind: "give_up" });
    world.nowMs = 11_000;
    play(goal, world);
    assert.equal(world.observed.state, "failed");
    assert.equal(world.observed.reason, "boot_timeout");
    assert.deepEqual(planVmStep(goal, world.observed, 11_000), {
      kind: "wait",
      untilMs: 12_000,
      reason: "pause before the next start",
    });
    assert.deepEqual(planVmStep(goal, world.observed, 12_000), { kind: "launch", cause: "recovery" });
  });

  test("does not restart a guest that powered itself off, until a user starts it", () => {
    const spec = parseVmSpec({ image: "demo", restartPolicy: "on-failure" });
    const world = running({ spec });
    const wanted = assignment({ spec });
    world.observed = guestEnded(world.observed, wanted, exit("shutdown", 2000), at(2000));
    assert.equal(world.observed.state, "stopped");
    assert.equal(planVmStep({ kind: "assigned", assignment: wanted }, world.observed, 1e12).kind, "none");
    const started = assignment({ spec, generation: 2, operationKind: "start" });
    assert.deepEqual(planVmStep({ kind: "assigned", assignment: started }, world.observed, 2001), {
      kind: "launch",
      cause: "operation",
    });
  });

  test("starts immediately on request during the delay before a restart", () => {
    const world = running();
    world.observed = guestEnded(world.observed, assignment(), exit("panic", 2000), at(2000));
    const goal: VmGoal = { kind: "assigned", assignment: assignment({ generation: 2, operationKind: "start" }) };
    assert.deepEqual(planVmStep(goal, world.observed, 2000), { kind: "launch", cause: "operation" });
  });

  test("restarts once for each request", () => {
    const world = running();
    settleDown({ kind: "assigned", assignment: assignment({ generation: 2, restartGeneration: 1 }) }, world);
    assert.equal(world.launches, 2);
    assert.equal(world.observed.observedRestartGeneration, 1);
    assert.equal(world.observed.restarts, 0, "asked for, not done by itself");
  });

  test("waits before it repeats a failed step, unless there is a new request", () => {
    const world = running();
    const stop = assignment({ generation: 2, desiredState: "stopped" });
    const failed = stepFailed(acknowledge(world.observed, stop), "GUARDIAN_UNAVAILABLE", 5000);
    assert.equal(planVmStep({ kind: "assigned", assignment: stop }, failed, 4000).kind, "wait");
    assert.equal(planVmStep({ kind: "assigned", assignment: stop }, failed, 5000).kind, "stop");
    const deletion = assignment({ generation: 3, desiredState: "deleted", force: true });
    assert.deepEqual(planVmStep({ kind: "assigned", assignment: deletion }, failed, 4000), {
      kind: "stop",
      purpose: "delete",
      force: true,
    });
  });

  test("cancels a launch, or forces a stop, only if the goal requires it", () => {
    const goal = (overrides: Partial<VmAssignment>): VmGoal => ({
      kind: "assigned",
      assignment: assignment(overrides),
    });
    const launch: VmAction = { kind: "launch", cause: "operation" };
    assert.equal(supersedes(goal({ desiredState: "paused" }), launch), false);
    assert.equal(supersedes(goal({ desiredState: "stopped" }), launch), true);
    assert.equal(supersedes({ kind: "orphaned" }, launch), true);
    const stop: VmAction = { kind: "stop", purpose: "stop", force: false };
    assert.equal(supersedes(goal({ desiredState: "deleted", force: true }), stop), true);
    assert.equal(supersedes(goal({ desiredState: "deleted" }), stop), false);
    assert.equal(supersedes(goal({ desiredState: "running", force: true }), stop), true);
    assert.equal(supersedes({ kind: "orphaned" }, stop), false);
    assert.equal(supersedes(goal({ desiredState: "deleted", force: true }), { kind: "resume" }), false);
    for (const [kind, desiredState] of [
      ["pause", "paused"],
      ["suspend", "stopped"],
    ] as const) {
      assert.equal(supersedes(goal({ desiredState }), { kind }), false);
      assert.equal(supersedes(goal({ desiredState: "running" }), { kind }), true);
      assert.equal(supersedes(goal({ desiredState: "stopped", force: true }), { kind }), true);
    }
  });
});
