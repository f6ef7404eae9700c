/** A simulated machine: its power, its clock, its guests and disks, and the daemon that a service manager keeps on it. */
import { BlixardError } from "#base/errors.ts";
import type { Runtime } from "#runtime/runtime.ts";
import { createSimulatedHost } from "#runtime/simulated/create-simulated-host.ts";
import type { SimulatedHost, SimulatedHostOptions } from "#runtime/simulated/simulated-host.ts";
import { type MachineState, type SimulatedDaemon, startDaemon, type Surroundings } from "./daemon.ts";
import type { History } from "./history.ts";
import { createProcess, type SimulatedProcess } from "./process.ts";
import { createTasks, isBug } from "#base/tasks.ts";

export interface SimulatedMachine {
  readonly id: string;
  readonly isServer: boolean;
  readonly host: SimulatedHost;
  /** Undefined until it is ready. */
  readonly daemon: SimulatedDaemon | undefined;
  readonly power: "on" | "off" | "destroyed";
  /** Starts the machine if it is off, and its daemon unless that runs. */
  start(): void;
  /** Its guests and its guardian continue to run. */
  killDaemon(): void;
  /** The daemon ends in order, as after SIGTERM. */
  stopDaemon(): Promise<void>;
  /** Its next daemon has this release. */
  install(version: string): void;
  pauseDaemon(durationMs: number): void;
  powerOff(): void;
  /** It never starts again, and its disks are gone. */
  destroy(): void;
  /** Its wall clock jumps. */
  stepClock(byMs: number): void;
}

export interface MachineOptions extends Pick<MachineState, "id" | "ipAddress" | "isServer" | "keyFile" | "capacity"> {
  readonly host: Omit<SimulatedHostOptions, "clock">;
  /** Every other machine has one of these names. */
  readonly others: readonly string[];
  /** Lets a test change what the daemon gets from its host. */
  readonly wrapRuntime?: ((runtime: Runtime) => Runtime) | undefined;
}

const RESTART_MS = 1000;

export function createMachine(surroundings: Surroundings, history: History, options: MachineOptions): SimulatedMachine {
  const { scheduler, network } = surroundings;
  const { id, isServer, wrapRuntime = (runtime) => runtime } = options;
  let offsetMs = 0;
  const place = { machine: id, offsetMs: () => offsetMs, onChanged: network.refresh };
  const host = createSimulatedHost({ ...options.host, clock: createProcess(scheduler, place).clock });
  const state: MachineState = { ...options, host, images: new Map(), savedServers: [], version: "0.2.0" };
  let power: SimulatedMachine["power"] = "on";
  let plugIn: (() => void) | undefined;
  let process: SimulatedProcess | undefined;
  let daemon: SimulatedDaemon | undefined;

  function start(): void {
    if (power === "destroyed" || process?.isAlive === true) return;
    power = "on";
    plugIn?.();
    const current = createProcess(scheduler, place);
    process = current;
    if (state.savedServers.length === 0 && !isServer) state.savedServers = surroundings.firstServers;
    // Through the scheduler, so that it does not inherit the caller's trace.
    scheduler.after(1, () => current.enter(() => void run(current).catch((error) => exit(current, error))));
  }

  async function run(current: SimulatedProcess): Promise<void> {
    const tasks = createTasks({
      now: current.clock.now,
      log: (_level, _message, _task, error) => (isBug(error) ? exit(current, error) : undefined),
    });
    const runtime = wrapRuntime(host.createRuntime(current.clock, tasks));
    const started = await startDaemon(surroundings, state, current, runtime);
    if (!current.isAlive) return;
    daemon = started;
    network.listeners.set(id, started.listener);
  }

  function exit(current: SimulatedProcess, error: unknown): void {
    if (!current.isAlive) return;
    const isExpected = error instanceof BlixardError && error.code !== "INTERNAL";
    if (isExpected) history.record("detail", `the daemon of ${id} exits: ${error.message}`);
    else history.violate(`the daemon of ${id} has crashed: ${error instanceof Error ? error.stack : String(error)}`);
    killDaemon();
    scheduler.after(RESTART_MS, () => process === current && power === "on" && start());
  }

  function killDaemon(): void {
    process?.kill();
    daemon = undefined;
  }

  function powerOff(): void {
    if (power !== "on") return;
    power = "off";
    plugIn = network.cut([id], options.others);
    killDaemon();
    host.losePower();
  }

  return {
    id,
    isServer,
    host,
    get daemon() {
      return daemon;
    },
    get power() {
      return power;
    },
    start,
    killDaemon,
    async stopDaemon() {
      await daemon?.lifecycle.stop();
      killDaemon();
    },
    install: (version) => void (state.version = version),
    pauseDaemon: (durationMs) => process?.pause(durationMs),
    powerOff,
    destroy() {
      powerOff();
      power = "destroyed";
    },
    stepClock: (byMs) => void (offsetMs += byMs),
  };
}
