/**
 * Goes through all orders in which the steps of a migration, crashes and lost answers can happen. The planners of both
 * agents and the rule of the store are the real ones; only what a step does to a guest is simulated.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Moment } from "#base/clock.ts";
import { nextEpoch, type VmMigration, type VmPlacement } from "#model/vm/vm-placement.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { changeDiskCopy, completeDiskCopy, outgoingCopyOf } from "#disks/rules/disk-copy.ts";
import { moveVm } from "#model/vm/move-vm.ts";
import { asFormer, completePlacement, planAssignments } from "#model/vm/vm-assignments.ts";
import { endMigration, type MigrationEnd } from "#model/vm/vm-migration.ts";
import { anAssignment } from "#test/support/agent-fixtures.ts";
import { intentOf } from "#test/support/cache-scene.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { copyKept } from "#disks/node/copy-observation.ts";
import {
  arrivalFailed,
  guestArrived,
  guestOffered,
  machineArriving,
  migrationCalledOff,
} from "./state/migration-observation.ts";
import { planVmStep, supersedes } from "./state/plan-vm-step.ts";
import {
  guestBecameReady,
  launchBegan,
  machineLaunched,
  machineLimited,
  machinePaused,
  machineResumed,
  machineStopped,
  stopBegan,
} from "./state/machine-observation.ts";
import { newObservation, settle, type VmObservation, vmRemoved } from "./state/vm-observation.ts";

const NOW: Moment = { timeMs: 0, monotonicMs: 0 };
const intent = { ...intentOf("vm-1", 1), spec: { ...anAssignment().spec, diskCopies: 2 } };
const machine = { instanceId: "run", startTimeMs: 0, publishedPorts: [] };
const ARRIVED: MigrationEnd = { kind: "arrived", haltTimeMs: 0 };
const CALLED_OFF: MigrationEnd = { kind: "called_off", failure: "it failed" };
const exit = { cause: "killed", exitCode: undefined, signal: undefined, timeMs: 0, detail: "" } as const;

type Guest = "none" | "runs" | "halted" | "incomplete" | "complete";

interface Agent {
  readonly guest: Guest;
  /** What it was last told. */
  readonly assignment: VmAssignment;
  readonly observed: VmObservation;
  /** Its step of the migration that is under way. */
  readonly step: "none" | "sending" | "asking" | "leaving";
  readonly isUp: boolean;
  readonly wasOffered: boolean;
  /** This run of the daemon has sent the whole guest. */
  readonly hasSent: boolean;
}

interface Request {
  readonly end: MigrationEnd;
  /** Its sender still waits for the answer. */
  readonly isAwaited: boolean;
}

interface World {
  readonly placement: VmPlacement;
  readonly assignments: { readonly sender: VmAssignment; readonly receiver: VmAssignment };
  readonly a: Agent;
  readonly b: Agent;
  /** On their way to the store. They may arrive late, or after their sender has crashed. */
  readonly requests: readonly Request[];
  readonly answer: { readonly stays: boolean } | undefined;
  readonly faultsLeft: number;
  /** With a copy: the node whose disks lack a write of the guest. */
  readonly stale?: "a" | "b";
  readonly isALost?: boolean;
}

const migration: VmMigration = {
  ...{ fromNodeId: "a", toNodeId: "b", toAddress: "", reason: "requested", timeMs: 0, trace: undefined, failure: "" },
  epoch: 2,
};

/** B has the complete copy of the disks. */
function beginSwap(): World {
  const { placement, assignments, a, b, ...rest } = begin();
  const diskCopy = {
    fromNodeId: "a",
    toNodeId: "b",
    toAddress: "",
    epoch: 2,
    state: "complete",
    timeMs: 0,
    reason: "",
  } as const;
  const both = { diskCopy, migration: { ...migration, epoch: 3, swap: { copyEpoch: 2, fromAddress: "" } } };
  const receiver = { ...assignments.receiver, ...both };
  return {
    ...rest,
    placement: { ...placement, ...both },
    assignments: { sender: { ...assignments.sender, ...both }, receiver },
    a: { ...a, assignment: { ...a.assignment, diskCopy } },
    b: { ...b, assignment: receiver },
  };
}

function begin(): World {
  const running = anAssignment({ cause: undefined, origin: undefined });
  const booted = guestBecameReady(
    machineLaunched(launchBegan(newObservation(0), running, false, 0), machine, 1000, NOW),
    "guest",
    NOW,
  );
  const sender = { ...running, migration };
  const receiver = { ...running, migration, epoch: migration.epoch, role: "receiver" } as const;
  const agent = { step: "none", isUp: true, wasOffered: false, hasSent: false } as const;
  return {
    placement: aPlacement({ nodeId: "a", migration }),
    assignments: { sender, receiver },
    a: { ...agent, guest: "runs", assignment: running, observed: settle(booted, running) },
    b: { ...agent, guest: "none", assignment: receiver, observed: newObservation(0) },
    requests: [],
    answer: undefined,
    faultsLeft: 2,
  };
}

/** The next step by the agent's real plan. Undefined: it waits. */
function act(world: World, name: "a" | "b"): World | undefined {
  const agent = world[name];
  const { assignment, observed, guest } = agent;
  const step = planVmStep({ kind: "assigned", assignment }, observed, 0);
  const next = (changes: Partial<Agent>): World => ({ ...world, [name]: { ...agent, ...changes } });
  switch (step.kind) {
    case "migrate":
      if (observed.machine?.phase === "ready") return next({ step: "sending" });
      return ask(next({}), CALLED_OFF);
    case "receive":
      return next({ guest: "incomplete", observed: machineArriving(observed, assignment, machine, 1000, 0) });
    case "continue":
      assert.equal(guest, "complete", "only a complete guest may continue");
      assert.notEqual(world.stale, name, "a guest continues only with all its data");
      return {
        ...next({ guest: "runs", observed: guestArrived(observed, assignment, 0, NOW) }),
        ...(outgoingCopyOf(assignment) === undefined && { stale: "a" }),
      };
    case "drop_arrival":
      return next({ guest: "none", observed: arrivalFailed(observed) });
    case "keep_copy":
      return next({ observed: { ...copyKept(observed, assignment, true, NOW), copyCheckAtMs: 1 } });
    case "resume":
      return next({ guest: "runs", observed: machineResumed(observed, NOW) });
    case "stop":
      return next({ guest: "none", observed: machineStopped(stopBegan(observed, assignment, step.purpose, 0), exit) });
    case "remove":
      return next({ observed: settle(vmRemoved(observed), assignment) });
    case "limit":
      return next({ observed: machineLimited(observed, assignment.spec) });
    case "settle":
      return next({ observed: settle(observed, assignment) });
    case "launch": {
      assert.notEqual(world.stale, name, "a VM starts only with all its data");
      const began = machineLaunched(launchBegan(observed, assignment, false, 0), machine, 1000, NOW);
      const booted = next({ guest: "runs", observed: settle(guestBecameReady(began, "guest", NOW), assignment) });
      return { ...endCopy(booted), stale: "a" };
    }
    case "none":
    case "wait":
      return undefined;
    default:
      return assert.fail(`${name} wants to ${step.kind}`);
  }
}

/** Every write of the placement also writes the assignments that follow from it. */
function store(world: World, planned: VmPlacement): World {
  if (planned === world.placement) return world;
  const { sender, receiver } = world.assignments;
  const placement = completePlacement(intent, planned, 0);
  const next = planAssignments(intent, placement, new Map(Object.entries({ a: sender, b: receiver })));
  return { ...world, placement, assignments: { sender: next.get("a") ?? sender, receiver: next.get("b") ?? receiver } };
}

function endCopy(world: World): World {
  const ended = { kind: "ended", epoch: world.placement.epoch, reason: "it ended" } as const;
  return store(world, changeDiskCopy(world.placement, ended, 0));
}

function ask(world: World, end: MigrationEnd): World {
  return { ...send(forget(world), { end, isAwaited: true }), a: { ...world.a, step: "asking" } };
}

/** A second request with the same content has no further effect. */
function send(world: World, request: Request): World {
  const all = [...world.requests, request].map((each) => JSON.stringify(each));
  return { ...world, requests: [...new Set(all)].toSorted().map((each) => JSON.parse(each) as Request) };
}

/** Nobody waits for an answer any more. Requests that were sent may still arrive. */
function forget(world: World): World {
  const late = world.requests.map(({ end }) => ({ end, isAwaited: false }));
  return late.reduce(send, { ...world, requests: [], answer: undefined });
}

/** The transaction of the store. */
function decide(world: World, { end, isAwaited }: Request): World {
  const { migration: current = migration } = world.placement;
  const placement = endMigration(world.placement, current.epoch, end, { timeMs: 0 });
  return {
    ...store(world, placement),
    answer: isAwaited ? { stays: placement.nodeId === "a" && placement.epoch < migration.epoch } : world.answer,
  };
}

function* followers(world: World): Generator<World> {
  const { a, b, assignments, requests, answer, faultsLeft } = world;
  // Agents plan, unless they wait for a step.
  if (a.isUp && a.step === "none") yield* defined(act(world, "a"));
  if (b.isUp) yield* defined(act(world, "b"));
  // Assignments arrive at some time. They may interrupt a step.
  const known = assignmentOf(a, assignments.sender);
  if (a.isUp && JSON.stringify(a.assignment) !== JSON.stringify(known)) {
    const observed = known.epoch > a.assignment.epoch ? newObservation(0) : a.observed;
    const told = { ...world, a: { ...a, assignment: known, observed } };
    const isOver = supersedes({ kind: "assigned", assignment: known }, { kind: "migrate" });
    if (a.step === "sending" && isOver) yield ask(told, CALLED_OFF);
    else yield a.step === "leaving" && isOver ? { ...told, a: { ...told.a, step: "none" } } : told;
  }
  if (b.isUp && JSON.stringify(b.assignment) !== JSON.stringify(assignments.receiver)) {
    yield { ...world, b: { ...b, assignment: assignments.receiver } };
  }
  if (a.isUp && a.step === "sending") {
    yield ask(world, CALLED_OFF);
    if (b.isUp && !b.wasOffered && b.guest === "none" && b.assignment.role === "receiver") {
      yield { ...world, b: { ...b, wasOffered: true, observed: guestOffered(b.observed) } };
    }
    if (b.isUp && b.guest === "incomplete") {
      const left = { ...world, a: { ...a, guest: "halted", hasSent: true }, b: { ...b, guest: "complete" } } as const;
      yield ask(left, ARRIVED);
    }
  }
  // Requests reach the store in any order.
  for (const request of requests) {
    yield decide({ ...world, requests: requests.filter((other) => other !== request) }, request);
  }
  if (answer !== undefined) {
    const rest = { ...world, answer: undefined };
    if (answer.stays) {
      const observed = migrationCalledOff(
        machineResumed(a.observed, NOW),
        { ...a.assignment, migration: world.placement.migration },
        { failure: "it failed", phase: "ready" },
        0,
      );
      yield { ...rest, a: { ...a, step: "none", guest: a.guest === "none" ? "none" : "runs", observed } };
    } else yield { ...rest, a: { ...a, step: "leaving" } };
  }
  // The store has ended the copy, so the guest may write without it.
  if (
    a.guest === "runs" &&
    completeDiskCopy(world.placement) === undefined &&
    world.placement.diskCopy &&
    !world.stale
  ) {
    yield { ...world, stale: "b" };
  }
  if (faultsLeft > 0) yield* faults({ ...world, faultsLeft: faultsLeft - 1 });
  // A daemon starts again, and reads its assignment before it acts.
  if (!a.isUp && world.isALost !== true)
    yield {
      ...world,
      a: {
        ...a,
        isUp: true,
        assignment: known.epoch > a.assignment.epoch ? a.assignment : known,
        observed: recover(a),
      },
    };
  if (!b.isUp) yield { ...world, b: { ...b, isUp: true, assignment: assignments.receiver } };
}

/** A node removes what it has of one life before it follows the assignment of the next one. */
function assignmentOf({ assignment, observed }: Agent, newest: VmAssignment): VmAssignment {
  const mustLeave = newest.epoch > assignment.epoch && !observed.removed;
  return mustLeave ? asFormer(assignment) : newest;
}

function* faults(world: World): Generator<World> {
  const { a, b, answer } = world;
  if (a.isUp) yield { ...forget(world), a: { ...a, isUp: false, step: "none", hasSent: false } };
  if (b.isUp) {
    // A guest that has not run here is ended at the next start.
    const guest = b.guest === "runs" ? "runs" : "none";
    const observed = guest === "runs" ? b.observed : arrivalFailed(b.observed);
    yield { ...world, b: { ...b, isUp: false, guest, observed } };
  }
  const copy = completeDiskCopy(world.placement);
  if (copy !== undefined) yield endCopy(world);
  // A is lost, and the VM is placed on its copy, whatever the migration has reached.
  if (copy?.toNodeId === "b") {
    const destination = { nodeId: "b", epoch: copy.epoch, timeMs: 0, move: undefined };
    yield {
      ...store(forget(world), moveVm(world.placement, destination, undefined)),
      isALost: true,
      a: { ...a, isUp: false, step: "none", guest: "none" },
    };
  }
  // The answer is lost, so the agent asks again.
  if (answer !== undefined) yield ask(world, a.guest === "halted" && a.hasSent ? ARRIVED : CALLED_OFF);
  // A user cancels it. Or the leader calls it off, because a user wants something else or a node is silent.
  yield send(world, { end: CALLED_OFF, isAwaited: false });
}

function recover({ guest, observed }: Agent): VmObservation {
  return guest === "halted" ? machinePaused(observed, 0) : observed;
}

function* defined(world: World | undefined): Generator<World> {
  if (world !== undefined) yield world;
}

/** @param check is called for every state */
function search(start: World, check: (world: World) => void): void {
  const seen = new Map([[JSON.stringify(start), start]]);
  const ends = new Map<string, number>();
  const queue = [{ world: start, path: [] as readonly string[] }];
  for (let world = queue.pop(); world !== undefined; world = queue.pop()) {
    const { a, b, placement } = world.world;
    const story = [...world.path, `a ${a.guest}/${a.step}, b ${b.guest}, ${placement.nodeId} ${placement.epoch}`];
    assert.ok(!(a.guest === "runs" && b.guest === "runs"), `it runs twice:\n${story.join("\n")}`);
    check(world.world);
    const next = [...followers(world.world)];
    const calm = next.filter((other) => other.faultsLeft === world?.world.faultsLeft);
    if (calm.length === 0) {
      const places = [a.guest === "runs" ? "a" : "", b.guest === "runs" ? "b" : ""].join("");
      assert.equal(places, placement.nodeId, `it is lost:\n${story.join("\n")}`);
      ends.set(places, (ends.get(places) ?? 0) + 1);
    }
    for (const other of next) {
      const key = JSON.stringify(other);
      if (seen.has(key)) continue;
      seen.set(key, other);
      queue.push({ world: other, path: story });
    }
  }
  assert.ok(seen.size > 100, `only ${seen.size} states`);
  assert.deepEqual([...ends.keys()].toSorted(), ["a", "b"], "it arrives, or it stays");
}

test("in every order of steps, crashes and lost answers, a guest that moves runs once and is never lost", () => {
  search(begin(), () => {});
  assert.equal(nextEpoch(begin().placement), migration.epoch + 1);
});

test("a guest that moves to its copy always has a complete one, unless something fails, and never runs on stale disks", () => {
  const start = beginSwap();
  search(start, ({ placement, stale, faultsLeft }) => {
    const copy = completeDiskCopy(placement);
    assert.ok(copy !== undefined || faultsLeft < start.faultsLeft, "it is unprotected");
    assert.ok(copy === undefined || copy.toNodeId !== stale, "a copy that counts as complete lacks a write");
  });
});
