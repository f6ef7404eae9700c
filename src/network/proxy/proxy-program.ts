/**
 * The processes of the proxy. One serves, and those that it has replaced finish their connections.
 *
 * HAProxy's own way to stop, SIGUSR1, closes its runtime socket. A process would then send requests to VMs that have left,
 * and nobody could count what it still does. So we stop its frontends, go on telling it the changes, and end it ourselves.
 *
 * HAProxy's master process would solve that too, but it stays root, and cannot load a new binary inside the jail.
 */
import { closeSync, linkSync, openSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import { listenAtPath } from "#process/child-listener.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { isAlive } from "#process/identity.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import {
  keepProgram,
  type KeptProgram,
  type Launch,
  type ProgramProcess,
  type StartProcess,
} from "#process/keeper/kept-program.ts";
import { findServing, makeProgramDirectory, readProcesses, removeProgram } from "#process/keeper/program-directory.ts";
import { findSleeper, removeSleeper, startSleeper } from "#process/keeper/sleeper.ts";
import { endProcess } from "#process/kill-ladder.ts";
import type { Logger } from "#telemetry/port.ts";
import { probeHaproxy, startHaproxy } from "../haproxy/haproxy-program.ts";
import { DESCRIPTORS } from "./plan-configuration.ts";
import { type Part, planFiles, type ProxyPlan } from "./plan-proxy.ts";
import {
  planOptionalReplacement,
  planReplacedLimits,
  planReplacement,
  type ReplacedLimits,
} from "./plan-replacement.ts";
import { ProxyProcess, recordStart } from "./proxy-process.ts";
import { proxyStatusDirOf, STATUS_SOCKET_NAME } from "./proxy-status.ts";

export interface ProxyProgramOptions {
  readonly runDir: string;
  readonly tools: FindToolOptions;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** The serving process has ended or hung. */
  onRestart(): void;
  /** Opens the pipe to which a new process writes a record of each request. */
  openRecords(): Promise<{ readonly fd: number } & Disposable>;
  /** The last chance to read its counters. */
  beforeEnd?(process: ProxyProcess): Promise<unknown>;
  /** Tests set these. */
  readonly replacedLimits?: ReplacedLimits;
}

export interface ProxyTarget {
  readonly plan: ProxyPlan;
  readonly user: JailUser;
  readonly namespacePath: string;
  readonly keyDir: string;
}

const MAXIMUM_MISSED_ANSWERS = 3;

/** Calls that change something must not overlap. */
export class ProxyProgram {
  readonly #dir: string;
  readonly #options: ProxyProgramOptions;
  readonly #onChange: () => void;
  readonly #missedAnswers = new WeakMap<ProxyProcess, number>();
  /** The keys are their folders. */
  #known = new Map<string, ProxyProcess>();
  #kept: KeptProgram | undefined;
  #announced: ProxyProcess | undefined;

  /** @param onChange a process has started or ended */
  constructor(dir: string, options: ProxyProgramOptions, onChange: () => void) {
    this.#dir = dir;
    this.#options = options;
    this.#onChange = onChange;
  }

  /** The oldest comes first. Those of an earlier daemon are included from the start. */
  processes(): readonly ProxyProcess[] {
    const kept = this.#kept;
    const all = kept === undefined ? readProcesses(this.#dir) : [...kept.finishing(), kept.serving() ?? []].flat();
    const living = all.filter(({ identity }) => isAlive(identity));
    this.#known = new Map(living.map((one) => [one.dir, this.#known.get(one.dir) ?? new ProxyProcess(one)]));
    return [...this.#known.values()];
  }

  serving(): ProxyProcess | undefined {
    const serving = this.#findServing();
    return this.processes().find(({ dir }) => dir === serving?.dir);
  }

  problem(): string | undefined {
    return this.#kept?.problem();
  }

  /** Waits for a start that is in progress. */
  async settled(): Promise<void> {
    await this.#kept?.settled();
  }

  /** Starts a new process if the plan needs one. Returns the parts that have to wait for it. */
  async apply(target: ProxyTarget): Promise<readonly Part[]> {
    const { plan } = target;
    const [old, version = "first"] = [this.serving(), this.#findServing()?.version];
    const missing = old === undefined || plan.frontends.length === 0 ? [] : await old.findMissing(plan);
    const isReplaced = old !== undefined && plan.frontends.length > 0 && (await this.#makeRoom(old, missing, plan));
    this.#keep(isReplaced ? `after ${old.id}` : version, target);
    await this.settled();
    const serving = this.serving();
    if (serving === undefined) return [];
    this.#announce(serving);
    await Promise.all([serving.follow(plan, false), this.tendReplaced(plan)]);
    const waiting = plan.frontends.length === 0 ? [] : await serving.findMissing(plan);
    const hasRefusedCommands = serving === old && missing.length === 0 && waiting.length > 0;
    return hasRefusedCommands ? this.apply(target) : waiting;
  }

  /** Ends a process of an earlier daemon that hangs. The keeper watches only once it has a plan. */
  async endIfSilent(): Promise<void> {
    const serving = this.#kept === undefined ? this.serving() : undefined;
    if (serving !== undefined) await this.#unlessSilent(serving, () => serving.hasClients());
  }

  /** Brings the replaced processes up to date, and ends those that are done. */
  async tendReplaced(plan: ProxyPlan): Promise<void> {
    const tend = async (process: ProxyProcess): Promise<void> => {
      await process.follow(plan, true);
      // The holder of floating addresses asks it until its successor is announced.
      if (!(await process.hasClients()) && this.serving() === this.#announced) await this.#end(process);
    };
    // The newest stops accepting first. It lacks the new backends too, so the others must not pass their requests to it.
    const replaced = this.#replaced();
    for (const group of [replaced.slice(-1), replaced.slice(0, -1)])
      await Promise.all(group.map((process) => this.#unlessSilent(process, () => tend(process))));
  }

  /** The processes go on. */
  async release(): Promise<void> {
    await this.#kept?.release();
  }

  async remove(): Promise<void> {
    await this.release();
    await Promise.all(this.processes().map((process) => this.#end(process)));
    this.#kept = undefined;
    this.#known.clear();
    await removeSleeper(this.#pipeHolderPath);
    await removeProgram(this.#dir, 0);
  }

  get #pipeHolderPath(): string {
    return join(this.#dir, "pipe-holder");
  }

  /** The kernel empties a pipe that nobody has open, as after a crash of the proxy while no daemon reads. */
  async #holdPipe(fd: number): Promise<void> {
    const recordPath = this.#pipeHolderPath;
    if (findSleeper(recordPath) !== undefined) return;
    await startSleeper({ recordPath, tools: this.#options.tools, subject: "pipe", descriptors: [fd] });
  }

  #findServing(): ProgramProcess | undefined {
    return this.#kept === undefined ? findServing(this.#dir) : this.#kept.serving();
  }

  #replaced(): readonly ProxyProcess[] {
    const serving = this.serving();
    return this.processes().filter((process) => process !== serving);
  }

  /** Returns whether a new process is wanted, and may start. */
  async #makeRoom(old: ProxyProcess, missing: readonly Part[], plan: ProxyPlan): Promise<boolean> {
    const reasons = missing.length > 0 ? missing : await old.findWasteful(plan);
    if (reasons.length === 0) return false;
    const readings = await Promise.allSettled(
      this.#replaced().map(async (process) => ({ ...(await process.readUsage()), process })),
    );
    const replaced = readings.flatMap((reading) => (reading.status === "fulfilled" ? [reading.value] : []));
    const payers = [...new Set(reasons.map(({ project }) => project))];
    const limits =
      this.#options.replacedLimits ??
      planReplacedLimits(plan.backends.flatMap(({ servers }) => servers).length, plan.backends.length);
    const choice = (missing.length > 0 ? planReplacement : planOptionalReplacement)(payers, replaced, limits);
    if (choice === undefined) return false;
    if (choice.toEnd !== undefined) {
      const projects = [...new Set(choice.toEnd.projects)].join(", ");
      if (projects !== "")
        this.#options.logger.warn(
          `the proxy has too many old processes, so it ends connections of these projects: ${projects}`,
        );
      await this.#end(choice.toEnd.process);
    }
    old.chargeTo(choice.payer);
    return true;
  }

  #keep(version: string, target: ProxyTarget): void {
    const wanted = { version, launch: (start: StartProcess, launch: Launch) => this.#launch(start, launch, target) };
    if (this.#kept !== undefined) return this.#kept.update(wanted);
    makeProgramDirectory(this.#dir, target.user.gid);
    this.#kept = keepProgram({
      ...this.#options,
      ...wanted,
      dir: this.#dir,
      title: "the proxy",
      probe: probeHaproxy,
      // `planReplacement` has the limits.
      overlap: { finishTimeoutMs: Infinity, maximumFinishing: Infinity },
      onChange: this.#onChange,
    });
  }

  async #launch(
    start: StartProcess,
    { dir, previous }: Launch,
    { plan, user, namespacePath, keyDir }: ProxyTarget,
  ): Promise<unknown> {
    recordStart(dir, plan);
    const launch = {
      ...{ ...planFiles(plan), dir, keyDir, user, tools: this.#options.tools },
      rules: { network: { namespacePath }, opensHostPorts: { descriptor: DESCRIPTORS.hostNetwork } },
      // After a crash, new sockets beside the old ones would get only a part of the clients.
      previous: previous ?? this.#replaced().findLast((process) => process.keepsSockets()),
    };
    using records = await this.#options.openRecords();
    await this.#holdPipe(records.fd);
    const hostNetwork = openSync("/proc/self/ns/net", "r");
    try {
      const startWith = (status: number) =>
        startHaproxy(start, { ...launch, descriptors: [status, hostNetwork, records.fd] });
      return await listenAtPath(join(dir, STATUS_SOCKET_NAME), startWith, { mode: 0o666 });
    } finally {
      closeSync(hostNetwork);
    }
  }

  #announce(serving: ProxyProcess): void {
    if (this.#announced === serving) return;
    const path = join(proxyStatusDirOf(this.#options.runDir), STATUS_SOCKET_NAME);
    rmSync(`${path}.new`, { force: true });
    linkSync(join(serving.dir, STATUS_SOCKET_NAME), `${path}.new`);
    renameSync(`${path}.new`, path);
    this.#announced = serving;
  }

  async #unlessSilent(process: ProxyProcess, work: () => Promise<unknown>): Promise<void> {
    const missed = (await succeeds(work())) ? 0 : (this.#missedAnswers.get(process) ?? 0) + 1;
    this.#missedAnswers.set(process, missed);
    if (missed < MAXIMUM_MISSED_ANSWERS) return;
    this.#options.logger.warn("a process of the proxy does not answer, and is ended");
    await endProcess(process.identity, { graceMs: 0 });
  }

  async #end(process: ProxyProcess): Promise<void> {
    await this.#options.beforeEnd?.(process).catch(() => undefined);
    await endProcess(process.identity, { graceMs: 0, waitsForThreads: true });
  }
}
