import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { machineLimited } from "./machine-observation.ts";
import { planVmStep } from "./plan-vm-step.ts";
import { type FoundOnHost, restoreObservation } from "./restore-observation.ts";

const NOW = 100_000;
const now = { timeMs: NOW, monotonicMs: NOW };
const START = 50_000;

const assigned: VmAssignment = {
  vmId: "vm-1",
  project: "default",
  vmName: "web",
  spec: parseVmSpec({ image: "demo" }),
  desiredState: "running",
  role: "primary",
  diskSets: [],
  generation: 3,
  restartGeneration: 1,
  force: false,
  cause: undefined,
  origin: undefined,
  operationId: "operation-3",
  operationKind: "restart",
  operationTimeMs: 0,
  imageDigest: "sha256:00",
  imageDiskBytes: 0,
  epoch: 1,
};

const status = (overrides: Partial<VmStatus>): VmStatus => ({
  vmId: "vm-1",
  nodeId: "node-1",
  epoch: 1,
  state: "running",
  reason: "guest_ready",
  message: "",
  stateTimeMs: START,
  observedGeneration: 3,
  observedRestartGeneration: 1,
  hasDisks: true,
  hasSavedMemory: false,
  restarts: 0,
  reboots: 0,
  driver: "qemu",
  accelerator: "tcg",
  readiness: "guest",
  startTimeMs: START,
  publishedPorts: [],
  lastExit: undefined,
  nextRestartTimeMs: undefined,
  errorCode: undefined,
  snapshots: [],
  removed: false,
  ...overrides,
});

const machine = (startTimeMs = START): FoundOnHost => ({
  kind: "machine",
  machine: { instanceId: "run-1", startTimeMs, publishedPorts: [] },
});
const panic: VmExit = { cause: "panic", exitCode: 0, signal: undefined, timeMs: 90_000, detail: "" };
const nextStep = (known: VmStatus | undefined, found: FoundOnHost, overrides: Partial<VmAssignment> = {}) => {
  const assignment = { ...assigned, ...overrides };
  // Every machine that is found gets its limits again.
  const restored = machineLimited(restoreObservation(assignment, known, found, now), assignment.spec);
  return planVmStep({ kind: "assigned", assignment }, restored, NOW).kind;
};

describe("a restarted daemon", () => {
  test("keeps a machine whose state was already reported", () => {
    const observed = restoreObservation(assigned, status({}), machine(), now);
    assert.equal(observed.state, "running");
    assert.equal(observed.restarts, 0);
    assert.equal(nextStep(status({}), machine()), "none");
  });

  test("keeps the warnings of a machine, also if one of its volumes has a problem", () => {
    const failed = { isDone: false, isPassing: false, problem: "it is busy" };
    const volumes = [{ id: "", nextSetId: "data", state: "attached", sizeBytes: 1, ...failed }] as const;
    const observed = restoreObservation(assigned, status({ warnings: ["no balloon"], volumes }), machine(), now);
    assert.deepEqual(observed.machine?.warnings, ["no balloon"]);
  });

  test("waits for the report of a guest whose start was never reported", () => {
    assert.equal(nextStep(undefined, machine()), "wait");
    assert.equal(nextStep(status({ state: "preparing", startTimeMs: undefined }), machine()), "wait");
    assert.equal(nextStep(status({}), machine(START + 20_000)), "wait", "another launch than the one reported");
  });

  test("restarts guests that ended meanwhile, according to their policy", () => {
    const observed = restoreObservation(assigned, status({}), { kind: "exit", exit: panic }, now);
    assert.equal(observed.reason, "guest_panicked");
    assert.equal(nextStep(status({}), { kind: "exit", exit: panic }), "wait");
  });

  test("treats a machine that disappeared without a trace as lost with its guardian", () => {
    const observed = restoreObservation(assigned, status({}), { kind: "nothing" }, now);
    assert.equal(observed.lastExit?.cause, "guardian_lost");
    assert.equal(nextStep(status({}), { kind: "nothing" }), "launch");
    const never = { spec: parseVmSpec({ image: "demo", restartPolicy: "never" }) };
    assert.equal(nextStep(status({}), { kind: "nothing" }, never), "none");
  });

  test("repeats an interrupted launch", () => {
    assert.equal(nextStep(status({ state: "preparing" }), { kind: "nothing" }), "launch");
    assert.equal(nextStep(undefined, { kind: "nothing" }), "launch");
  });

  test("completes a stop, and then continues with the requested state", () => {
    const stopping = status({ state: "stopping", reason: "stop_requested" });
    assert.equal(nextStep(stopping, machine(), { desiredState: "stopped" }), "stop");
    assert.equal(nextStep(stopping, { kind: "nothing" }, { desiredState: "stopped" }), "settle");
    assert.equal(nextStep(stopping, { kind: "exit", exit: panic }), "launch");
  });

  test("does not start a guest that ended itself", () => {
    const down = status({ state: "stopped", reason: "guest_shutdown", startTimeMs: undefined, readiness: undefined });
    assert.equal(nextStep(down, { kind: "exit", exit: { ...panic, cause: "shutdown" } }), "none");
  });

  test("keeps waiting for a scheduled restart", () => {
    const waiting = status({ state: "failed", startTimeMs: undefined, lastExit: panic, nextRestartTimeMs: NOW + 5000 });
    assert.equal(nextStep(waiting, { kind: "nothing" }), "wait");
    assert.equal(nextStep({ ...waiting, nextRestartTimeMs: NOW }, { kind: "nothing" }), "launch");
  });

  test("repeats a deletion and its report", () => {
    const removed = status({ state: "stopped", removed: true });
    assert.equal(nextStep(removed, { kind: "nothing" }, { desiredState: "deleted", role: "former" }), "none");
    assert.equal(
      nextStep(status({ state: "stopped" }), { kind: "nothing" }, { desiredState: "deleted", role: "former" }),
      "remove",
    );
    assert.equal(nextStep(status({}), machine(), { desiredState: "deleted", role: "former" }), "stop");
  });

  test("removes a VM again that was restored and deleted since its last report", () => {
    const removed = status({ state: "stopped", removed: true, epoch: 1 });
    assert.equal(
      nextStep(removed, { kind: "nothing" }, { desiredState: "deleted", role: "former", epoch: 2 }),
      "remove",
    );
  });

  test("resumes a paused guest that should run", () => {
    assert.equal(nextStep(status({ state: "paused" }), machine()), "resume");
    assert.equal(nextStep(status({ state: "paused" }), machine(), { desiredState: "paused" }), "none");
  });
});
