import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { canTransition, transition, vmTransitions } from "./vm-transitions.ts";
import { type VmState, vmStates } from "./vm.ts";

describe("VM transitions", () => {
  it("lead from creation to a stopped guest and back", () => {
    const life: VmState[] = [
      "pending",
      "scheduled",
      "preparing",
      "starting",
      "running",
      "paused",
      "running",
      "stopping",
      "stopped",
      "preparing",
    ];
    for (const [index, to] of life.slice(1).entries()) {
      assert.equal(transition(life[index] as VmState, to), to);
    }
  });

  it("allow every state to stay the same", () => {
    for (const state of vmStates) assert.equal(transition(state, state), state);
  });

  it("refuse an invalid change, and list the valid ones", () => {
    assert.throws(
      () => transition("pending", "running"),
      (error) =>
        error instanceof BlixardError &&
        error.code === "VM_TRANSITION_ILLEGAL" &&
        error.message.includes("pending") &&
        error.hint?.includes("scheduled") === true,
    );
  });

  it("reach every state from pending, and preparing from every later state", () => {
    const reached = new Set<VmState>(["pending"]);
    for (const state of reached) for (const next of vmTransitions[state]) reached.add(next);
    assert.deepEqual([...reached].toSorted(), vmStates.toSorted());
    for (const state of ["running", "stopped", "failed", "paused", "lost", "scheduled"] as const) {
      assert.ok(canTransition(state, "preparing"), state);
    }
  });

  it("allow every state on a node to become lost", () => {
    for (const state of vmStates) {
      if (state === "pending" || state === "lost") continue;
      assert.ok(canTransition(state, "lost"), state);
    }
  });
});
