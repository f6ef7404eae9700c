import assert from "node:assert/strict";
import { test } from "node:test";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { programsChecked, programsStarted, programsStopping, type SeenPrograms } from "./program-observation.ts";
import { observeOrphan } from "./restore-observation.ts";

const NOW = { timeMs: 0, monotonicMs: 0 };

function seenWith(state: "ready" | "stopped", isPassing: boolean): SeenPrograms {
  return {
    programs: [{ name: "main", state }],
    listening: state === "ready" ? ["main"] : [],
    checks: [{ serviceId: "web", serviceName: "web", isPassing, message: "", timeMs: 0 }],
  };
}

test("requests wait for the check of a restarted program, but not for that of a stopped one", () => {
  const machine = { instanceId: "run", startTimeMs: 0, publishedPorts: [] };
  const running = observeOrphan({ kind: "machine", machine }, NOW);
  function holdsWhileCheckFails(state: "ready" | "stopped"): readonly (boolean | undefined)[] {
    const stopped = state === "stopped" ? ["main"] : [];
    const programControl = { restartGeneration: 1, bootGeneration: 0, revisions: { main: 1 }, stopped };
    const assignment = anAssignment({ restartGeneration: 1, programControl });
    const stopping = programsStopping(running, assignment, seenWith("ready", true), NOW);
    const checked = programsChecked(programsStarted(stopping, assignment, NOW), seenWith(state, false), NOW);
    return [stopping, checked].map((observed) => observed.machine?.programRestart?.holdsRequests);
  }
  assert.deepEqual(holdsWhileCheckFails("ready"), [true, true]);
  assert.deepEqual(holdsWhileCheckFails("stopped"), [true, false]);
});
