import assert from "node:assert/strict";
import { test } from "node:test";
import { notPaused, type PauseEvent, stepPause } from "./pause-state.ts";

const failed = (disk: string): PauseEvent => ({
  kind: "disk_failed",
  fault: { reason: "disk_full", disk, message: "" },
});
const halted = { kind: "halted" } as const;
const continued = { kind: "continued" } as const;
const retry = [{ kind: "continuing" }, continued] as const;
const retried = { kind: "retried", isAccepted: true } as const;
const blocked = [failed("root"), halted];

const cases: Readonly<Record<string, readonly [before: PauseEvent[], events: PauseEvent[], result: string]>> = {
  "a halted guest is reported once": [[], [halted, halted], "paused: report_paused"],
  "a paused guest that runs again is reported": [[halted], [continued], "running: report_resumed"],
  "a guest that is saved is not paused": [[{ kind: "saving", expectsHalt: true }], [halted, continued], "running: "],
  "a guest whose disk fails is retried": [[], blocked, "blocked: report_paused start_retries"],
  "a retry that meets the same fault is not reported": [blocked, [...retry, ...blocked, retried], "blocked: "],
  "a retry that meets another fault is": [blocked, [...retry, failed("data"), retried], "blocked: report_paused"],
  "a retry that QEMU refuses is no success": [blocked, [...retry, { ...retried, isAccepted: false }], "blocked: "],
  "a retry without a fault resumes the guest": [blocked, [...retry, retried], "running: report_resumed"],
  "a user's pause ends the retries": [blocked, [{ kind: "retries_cancelled" }, retried], "paused: "],
};

for (const [name, [before, events, result]] of Object.entries(cases)) {
  test(name, () => {
    let state = before.reduce((last, event) => stepPause(last, event).state, notPaused);
    const effects = events.flatMap((event) => {
      const next = stepPause(state, event);
      state = next.state;
      return next.effects ?? [];
    });
    assert.equal(`${state.phase.kind}: ${effects.map(({ kind }) => kind).join(" ")}`, result);
  });
}
