/**
 * Runs the programs of inner VMs (`model/vm/inner-vm.ts`) in the guests of this node. A guest always gets a whole plan,
 * so all changes of its programs take turns here, and each keeps the runs that are under way.
 *
 *   launch ─► runs ─► has ended ─► has left the guest
 *
 * The guest keeps an ended run for a while, because only it can tell the next daemon the result.
 */
import { hash } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { pause, withDeadline } from "#base/waiting.ts";
import { guestSpecOf } from "#disks/rules/vm-volumes.ts";
import { MAXIMUM_INNER_VMS } from "#model/vm/inner-vm.ts";
import { exitOfProgram } from "#model/vm/program-exit.ts";
import { isSender } from "#model/vm/vm-migration.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { VmAssignment, VmStatus } from "#model/vm/vm.ts";
import { createMachineEvents, type MachineEvents } from "#runtime/machine-events.ts";
import type { GuestRun, MachinePrograms, ProgramRequest } from "#runtime/machine-programs.ts";
import type { Machine, RecoveredMachine } from "#runtime/runtime.ts";
import { createInnerMachine } from "./inner-machine.ts";

export interface InnerVms {
  /** Resolves when the program has started. @throws BlixardError VM_STATE_CONFLICT; the errors of `MachinePrograms` */
  launch(request: ProgramRequest, instanceId: string, signal: AbortSignal): Promise<Machine>;
  /** Returns the machines of the runs in these guests. */
  recover(found: readonly RecoveredMachine[]): Promise<readonly RecoveredMachine[]>;
  /** No run begins or leaves during `work`, whose plan must have these runs. */
  change<T>(outer: Machine, signal: AbortSignal, work: (runs: readonly GuestRun[]) => Promise<T>): Promise<T>;
  /** Ends all runs before `work`, which saves or moves the guest. No other node would know them. */
  without<T>(outer: Machine, signal: AbortSignal, work: () => Promise<T>): Promise<T>;
  /** From now on, an exit says nothing about a run's success, because the guest stops all its programs. */
  expectEnd(outer: Machine): void;
  onEnded(outer: Machine): void;
  /** The inner VM is about to be removed, so its result is no longer needed. */
  release(vmId: string): void;
}

interface SupervisedVm {
  readonly machine: Machine | undefined;
  readonly assignment: VmAssignment | undefined;
  readonly status: VmStatus;
}

export interface InnerVmsOptions {
  readonly listVms: () => readonly SupervisedVm[];
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** The daemon stops, and the runs go on. */
  readonly stopped: AbortSignal;
}

interface Outer {
  readonly machine: Machine;
  readonly programs: MachinePrograms;
  readonly inTurn: ReturnType<typeof createQueue>;
  /** The guest may have a part of each. */
  readonly runs: Set<RunLife>;
  readonly ended: AbortController;
  isEnding: boolean;
}

interface RunLife {
  readonly run: GuestRun;
  readonly events: MachineEvents;
  readonly released: AbortController;
  exit?: VmExit;
}

/** The outer VM ran when the inner one was accepted, so it needs only a boot or a move to do so again. */
const OUTER_WAIT_MS = 120_000;
const LOOK_INTERVAL_MS = 500;
/** The last lines of a program reach its log a moment after its end. */
const OUTPUT_DELAY_MS = 200;
const RESULT_KEPT_MS = 30_000;
const ANSWER_TIMEOUT_MS = 10_000;
/** It includes the time in which a program stops, and that for unpacking files without KVM. */
const CHANGE_TIMEOUT_MS = 600_000;

const endWithout = (cause: "shutdown" | "outer_vm_left") => ({
  cause,
  exitCode: undefined,
  signal: undefined,
  detail: "",
});

export function createInnerVms(options: InnerVmsOptions): InnerVms {
  const { clock, tasks, stopped } = options;
  const outers = new Map<Machine, Outer>();

  function outerOf(machine: Machine, programs: MachinePrograms): Outer {
    const parts = () => ({ inTurn: createQueue(), runs: new Set<RunLife>(), ended: new AbortController() });
    return outers.getOrInsertComputed(machine, () => ({ machine, programs, isEnding: false, ...parts() }));
  }

  const lifetimeOf = (outer: Outer): AbortSignal => AbortSignal.any([stopped, outer.ended.signal]);

  function finish(life: RunLife, exit: Omit<VmExit, "timeMs">): VmExit {
    life.exit ??= { ...exit, timeMs: clock.now() };
    life.events.push({ kind: "exited", exit: life.exit });
    return life.exit;
  }

  /** Call it in the guest's turn. Runs that have ended leave with any change. @param added the guest lacks this one */
  async function keepOnly(outer: Outer, stays: (life: RunLife) => boolean, signal: AbortSignal, added?: RunLife) {
    const { machine, programs } = outer;
    await look(outer, signal, added);
    const kept = [...outer.runs].filter((life) => life.exit === undefined && stays(life));
    if (added === undefined && kept.length === outer.runs.size) return;
    const current = await programs.current();
    // Volumes come and go without a plan.
    const { disks, volumes } = guestSpecOf(
      options.listVms().find((vm) => vm.machine === machine)?.assignment?.spec ?? current.spec,
    );
    const request = { ...current, spec: { ...current.spec, disks, volumes }, runs: kept.map(({ run }) => run) };
    await withDeadline(clock, CHANGE_TIMEOUT_MS, AbortSignal.any([signal, lifetimeOf(outer)]), async (late) => {
      await programs.prepare(request, late);
      await programs.apply(request, late);
    });
    for (const life of outer.runs) if (!kept.includes(life)) outer.runs.delete(life);
  }

  async function remove(
    outer: Outer,
    lives: readonly RunLife[],
    cause: "shutdown" | "outer_vm_left",
    signal: AbortSignal,
  ) {
    if (lives.some((life) => outer.runs.has(life))) await keepOnly(outer, (life) => !lives.includes(life), signal);
    for (const life of lives) finish(life, endWithout(cause));
  }

  /** Call it in the guest's turn, because a change takes programs away. */
  async function look(outer: Outer, signal: AbortSignal, added?: RunLife): Promise<void> {
    const running = [...outer.runs].filter((life) => life.exit === undefined && life !== added);
    if (running.length === 0) return;
    const programs = await withDeadline(clock, ANSWER_TIMEOUT_MS, signal, (late) => outer.programs.list(late));
    for (const life of outer.isEnding ? [] : running) {
      const found = programs.find(({ name }) => name === life.run.program);
      // An earlier daemon has ended before the program started, or after it had left.
      if (found === undefined) finish(life, endWithout("outer_vm_left"));
      if (found?.state !== "ended" || found.exit === undefined) continue;
      await clock.delay(OUTPUT_DELAY_MS, signal);
      finish(life, exitOfProgram(found.exit));
    }
  }

  function watch(outer: Outer, life: RunLife): void {
    const signal = lifetimeOf(outer);
    const task = { name: "inner_vm", vmId: life.run.request.vmId, clock, signal, backoff: LOOK_INTERVAL_MS } as const;
    async function pass(): Promise<number | "done"> {
      await outer.inTurn(() => look(outer, signal), signal);
      if (life.exit === undefined) return LOOK_INTERVAL_MS;
      await pause(clock, RESULT_KEPT_MS, AbortSignal.any([signal, life.released.signal]));
      await outer.inTurn(() => remove(outer, [life], "shutdown", signal), signal);
      return "done";
    }
    tasks.repeat(task, pass).start();
  }

  function newLife(outer: Outer, run: GuestRun): RunLife {
    const life = { run, events: createMachineEvents(), released: new AbortController() };
    outer.runs.add(life);
    return life;
  }

  function machineOf(outer: Outer, life: RunLife): Machine {
    const { run, events } = life;
    events.push({ kind: "ready", source: "guest", boot: undefined, timeMs: clock.now() });
    async function stop(): Promise<VmExit> {
      const signal = lifetimeOf(outer);
      await outer
        .inTurn(() => remove(outer, [life], "shutdown", signal), signal)
        .catch((error: unknown) => {
          if (life.exit === undefined) throw error;
        });
      return finish(life, endWithout("shutdown"));
    }
    return createInnerMachine({ run, outer: outer.machine, events: events.events, stop, clock });
  }

  async function start(outer: Outer, run: GuestRun, signal: AbortSignal): Promise<Machine> {
    const { vmId, owner } = run.request;
    // The cluster gives up a run whose node is lost, but the guest may have run on. Two runs of a job never overlap.
    const isEarlier = ({ run: { request } }: RunLife): boolean =>
      request.vmId === vmId || (owner !== undefined && request.owner?.id === owner.id);
    await remove(outer, [...outer.runs].filter(isEarlier), "shutdown", signal);
    if ([...outer.runs].filter(({ exit }) => exit === undefined).length >= MAXIMUM_INNER_VMS) {
      const message = `VM ${run.request.spec.runsIn} runs the programs of ${MAXIMUM_INNER_VMS} other VMs already`;
      throw new BlixardError("TOO_MANY_REQUESTS", message, { hint: "Try again when one of them has ended." });
    }
    const life = newLife(outer, run);
    try {
      await keepOnly(outer, () => true, signal, life);
      return machineOf(outer, life);
    } catch (error) {
      finish(life, endWithout("shutdown"));
      life.released.abort();
      throw error;
    } finally {
      watch(outer, life);
    }
  }

  stopped.addEventListener("abort", () => {
    for (const { runs } of outers.values()) for (const { events } of runs) events.close();
  });

  return {
    async launch(request, instanceId, signal) {
      const { project, spec } = request;
      for (let waitedMs = 0; waitedMs < OUTER_WAIT_MS; waitedMs += LOOK_INTERVAL_MS) {
        const find = () => options.listVms().find((vm) => isSteady(vm, project, spec.runsIn))?.machine;
        const machine = find();
        const outer = machine?.programs && outerOf(machine, machine.programs);
        const run = { program: programNameOf(instanceId), instanceId, startTimeMs: clock.now(), request };
        const started = await outer?.inTurn(
          async () => (find() === machine ? start(outer, run, signal) : undefined),
          signal,
        );
        if (started !== undefined) return started;
        await clock.delay(LOOK_INTERVAL_MS, signal);
      }
      throw new BlixardError(
        "VM_STATE_CONFLICT",
        `VM ${spec.runsIn} has stopped or moved before the program could start`,
      );
    },
    async recover(found) {
      const machines: RecoveredMachine[] = [];
      for (const { machine } of found.filter((each) => each.kind === "running")) {
        if (machine.programs === undefined) continue;
        // A guest whose plan is lost must not keep the node from starting. Its runs then count as lost.
        const plan = await machine.programs.current().catch(() => undefined);
        for (const run of plan?.runs ?? []) {
          const outer = outerOf(machine, machine.programs);
          const life = newLife(outer, run);
          machines.push({ kind: "running", vmId: run.request.vmId, machine: machineOf(outer, life) });
          watch(outer, life);
        }
      }
      return machines;
    },
    change(machine, signal, work) {
      if (machine.programs === undefined) return work([]);
      const outer = outerOf(machine, machine.programs);
      return outer.inTurn(async () => {
        await look(outer, signal);
        return work([...outer.runs].flatMap(({ run, exit }) => (exit === undefined ? [run] : [])));
      }, signal);
    },
    without(machine, signal, work) {
      if (machine.programs === undefined) return work();
      const outer = outerOf(machine, machine.programs);
      return outer.inTurn(() => remove(outer, [...outer.runs], "outer_vm_left", signal).then(work), signal);
    },
    expectEnd(machine) {
      const outer = outers.get(machine);
      if (outer !== undefined) outer.isEnding = true;
    },
    onEnded(machine) {
      const outer = outers.get(machine);
      outers.delete(machine);
      for (const life of outer?.runs ?? []) finish(life, endWithout("outer_vm_left"));
      outer?.ended.abort(new BlixardError("VM_STATE_CONFLICT", "the outer VM has ended"));
    },
    release(vmId) {
      for (const { runs } of outers.values())
        for (const { run, released } of runs) if (run.request.vmId === vmId) released.abort();
    },
  };
}

/** The guest has the programs of its settings, and is not about to end or to move. */
function isSteady({ assignment, status }: SupervisedVm, project: string, name: string): boolean {
  if (assignment?.vmName !== name || assignment.project !== project) return false;
  const staysHere = assignment.role === "primary" && assignment.desiredState === "running" && !isSender(assignment);
  return staysHere && status.state === "running" && status.observedRestartGeneration >= assignment.restartGeneration;
}

const NAME_DIGITS = 12;

function programNameOf(instanceId: string): string {
  return `run-${hash("sha256", instanceId).slice(0, NAME_DIGITS)}`;
}
