/**
 * The node's one proxy for published TCP ports and routes. It is HAProxy, and runs only while it has a port.
 *
 *   objects ─► goal ─► check certificates ─► plan ─► check ports ─┬─► commands: members, routes, certificates
 *               ▲                 │                               └─► a new process: ports, services, upgrades
 *               └── goal.json ◄───┘  for a daemon that starts without its cluster
 *
 * HAProxy opens its ports on the host itself, for which it starts as root in the jail. Sockets from the daemon would
 * avoid that, but HAProxy does not hand inherited sockets to its successor, and a new daemon could not get them back.
 */
import { chmodSync, readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { messageWithHint } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import type { Repetition } from "#base/tasks.ts";
import { atMost, pause } from "#base/waiting.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { networkProgramUp } from "#gen/telemetry/metrics.ts";
import type { OwnPorts } from "#model/cluster/own-ports.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { isAlive } from "#process/identity.ts";
import type { JailUser, UserIds } from "#process/jail/user-ids.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { Metrics, Observer } from "#telemetry/port.ts";
import { ensureMemoryFolder, findMemoryFolder, removeMemoryFolder } from "#process/memory-folder.ts";
import type { ListenerFault } from "#model/network/host-listener.ts";
import { readHaproxyVersion } from "../haproxy/haproxy-program.ts";
import type { EdgeLinks } from "../links/edge-links.ts";
import type { MemberUses } from "../network-plane.ts";
import { createCertificateCheck } from "./check-certificates.ts";
import { checkPorts } from "./check-ports.ts";
import { CLIENT_TIMEOUT_MS, type ProcessSettings, type ProxySettings } from "./plan-configuration.ts";
import { planProxy, type ProxyPlan } from "./plan-proxy.ts";
import { goalSchema, planGoal, type ProxyGoal, type ProxyObjects, type ProxyProblem } from "./proxy-goal.ts";
import { frontendNameOf, type Listener } from "./proxy-names.ts";
import type { ProxyProcess } from "./proxy-process.ts";
import { ProxyProgram, type ProxyProgramOptions } from "./proxy-program.ts";
import { makeProxyStatusDir, proxyDirOf, proxyProgramDirOf } from "./proxy-status.ts";

export interface ProxyOptions extends ProxyProgramOptions {
  readonly settings: ProxySettings;
  readonly metrics: Metrics;
  readonly links: EdgeLinks;
  readonly users: UserIds;
  /** The proxy never takes them. */
  readonly ownPorts: readonly OwnPorts[];
  /** Called after each update, before the proxy follows it. */
  onGoal(goal: ProxyGoal): void;
}

type ListenerState = "open" | ListenerFault;

/** At this interval, the node notices a new HAProxy. */
const CHECK_INTERVAL_MS = 10_000;
const RETRY_MS = 1_000;
/** Changes that arrive meanwhile are applied together. */
const REST_MS = 20;
const SETTLE_TIMEOUT_MS = 3_000;
/** When its last port is gone, the proxy has this long to finish its requests. */
const LAST_REQUESTS_MS = 30_000;
const CORES_PER_THREAD = 4;
const MAXIMUM_THREADS = 8;
/** For listeners and checks. */
const SPARE_DESCRIPTORS = 512;
const GOAL_NAME = "goal.json";
const MUST_WAIT =
  "A new port or service waits for the proxy, which has too many old processes with open connections. It follows within an hour.";

export class KeptProxy {
  readonly #options: ProxyOptions;
  readonly #dir: string;
  readonly #program: ProxyProgram;
  readonly #wake: WakeSignal;
  readonly #loop: Repetition;
  readonly #signals: Disposable;
  readonly #checkCertificates = createCertificateCheck();
  /** Set while an update is not planned. */
  #readObjects: (() => ProxyObjects) | undefined;
  /** Undefined: neither the cluster nor an earlier daemon has given one. */
  #wanted: ReturnType<typeof planGoal> | undefined;
  #stored: ProxyGoal | undefined;
  #plan: ProxyPlan | undefined;
  #problems: readonly ProxyProblem[] = [];
  /** The keys are names of frontends. */
  #listeners = new Map<string, ListenerState>();
  #nextPass = Promise.withResolvers<void>();
  #settled = Promise.resolve();
  #dueMs = 0;
  #unneededSinceMs: number | undefined;

  constructor(options: ProxyOptions) {
    const { clock, tasks } = options;
    this.#options = options;
    this.#dir = proxyDirOf(options.runDir);
    this.#wake = createWakeSignal(clock);
    this.#program = new ProxyProgram(proxyProgramDirOf(options.runDir), options, () => this.#applySoon());
    const keys = findMemoryFolder(this.#keysPath);
    this.#stored = keys === undefined ? undefined : matchJson(goalSchema, readOrEmptySync(join(keys, GOAL_NAME)));
    this.#wanted = this.#stored && { goal: this.#stored, problems: [] };
    const task = { name: "proxy", warning: "cannot update the proxy; trying again", clock } as const;
    this.#loop = tasks.repeat({ ...task, backoff: RETRY_MS, wake: this.#wake }, async (signal) => {
      const delayMs = await this.#pass();
      await pause(clock, REST_MS, signal);
      return delayMs;
    });
    this.#signals = options.metrics.observeGroup({
      name: "proxy",
      metrics: [networkProgramUp],
      intervalMs: 5_000,
      timeoutMs: 10_000,
      collect: async (observer) => this.#observe(observer),
    });
    this.#loop.start();
  }

  /** Returns at once. @param readObjects returns everything. Of several quick updates, only the last one's is called */
  update(readObjects: () => ProxyObjects): void {
    this.#readObjects = readObjects;
    this.#settled = this.#nextPass.promise;
    this.#wake.wake();
  }

  /** Asks the clients of HTTP to connect again after their next answer. HAProxy does that only in a replaced process. */
  renew(): void {
    this.#program.serving()?.retire();
    this.#applySoon();
  }

  /** Resolves when the last update was applied, or has failed. */
  settled(): Promise<void> {
    return this.#settled;
  }

  /** It waits a few seconds for the last update. */
  async problemsOf(networkId: string): Promise<readonly string[]> {
    await atMost(this.#options.clock, SETTLE_TIMEOUT_MS, this.#settled);
    const all = [...(this.#wanted?.problems ?? []), ...this.#problems];
    return [...new Set(all.filter(({ networkIds }) => networkIds.includes(networkId)).map(({ text }) => text))];
  }

  /** Undefined: the port is not wanted, or was not tried yet. */
  listenerState(listener: Listener, protocol: "tcp" | "http" | "https" = "tcp"): ListenerState | undefined {
    return this.#listeners.get(frontendNameOf(protocol, listener));
  }

  /** The serving process, and those that still finish connections. */
  processes(): readonly ProxyProcess[] {
    return this.#program.processes();
  }

  /** Asks all processes, after the last update. @throws BlixardError TOOL_FAILED if one hangs */
  async usesOf(networkId: string, vmAddress: string): Promise<MemberUses> {
    await this.#settled;
    const ask = (process: ProxyProcess) =>
      process.usesOf(networkId, vmAddress).catch((error: unknown) => {
        if (isAlive(process.identity)) throw error;
        return [];
      });
    const uses = (await Promise.all(this.processes().map(ask))).flat();
    return {
      isMember: uses.some(({ isMember }) => isMember),
      inProgress: uses.reduce((sum, { inProgress }) => sum + inProgress, 0),
    };
  }

  /** The proxy goes on, if it is needed. */
  async stop(): Promise<void> {
    this.#signals[Symbol.dispose]();
    await this.#loop.stop();
    this.#nextPass.resolve();
    this.#planGoal();
    await (this.#wanted !== undefined && isEmpty(this.#wanted.goal) ? this.#remove() : this.#program.release());
  }

  /** The goal and HAProxy's certificates have private keys, so they are in a folder in memory. */
  get #keysPath(): string {
    return join(this.#dir, "keys");
  }

  #observe(observer: Observer): void {
    const troubled = new Set(this.#problems.flatMap(({ networkIds }) => networkIds));
    const served = new Map(this.#wanted?.goal.services.map((service) => [service.networkId, service]));
    for (const [id, { project, networkName }] of served) {
      const ofNetwork = { "blixard.project.name": project, "blixard.network.name": networkName };
      observer.observe(networkProgramUp, Number(!troubled.has(id)), {
        ...ofNetwork,
        "blixard.network.program": "proxy",
      });
    }
  }

  #applySoon(): void {
    this.#dueMs = 0;
    this.#wake.wake();
  }

  #planGoal(): void {
    if (this.#readObjects === undefined) return;
    const wanted = planGoal(this.#readObjects());
    if (!isDeepStrictEqual(wanted, this.#wanted)) this.#dueMs = 0;
    this.#wanted = wanted;
    this.#readObjects = undefined;
    this.#options.onGoal(wanted.goal);
  }

  async #pass(): Promise<number> {
    const { clock } = this.#options;
    const pass = this.#nextPass;
    this.#nextPass = Promise.withResolvers();
    try {
      this.#planGoal();
      if (this.#wanted === undefined) return Infinity;
      if (clock.monotonicMs() >= this.#dueMs) {
        this.#dueMs = Infinity;
        const delayMs = await this.#apply(this.#wanted.goal);
        this.#dueMs = Math.min(this.#dueMs, clock.monotonicMs() + delayMs);
      } else if (this.#plan !== undefined) await this.#program.tendReplaced(this.#plan);
      return this.processes().length > 1 ? RETRY_MS : Math.max(0, this.#dueMs - clock.monotonicMs());
    } catch (error) {
      this.#dueMs = 0;
      this.#problems = [this.#forAll(`The proxy is not up to date: ${messageWithHint(error)}`)];
      throw error;
    } finally {
      pass.resolve();
    }
  }

  /** Returns the time until it must be done again. */
  async #apply(wanted: ProxyGoal): Promise<number> {
    const { links, tools, ownPorts } = this.#options;
    const program = this.#program;
    if (!isEmpty(wanted)) this.#unneededSinceMs = undefined;
    else if (!(await this.#hasLastRequests())) return this.#remove().then(() => Infinity);
    const user = this.#prepareFolders();
    const keys = ensureMemoryFolder(this.#keysPath);
    const place = { dir: join(keys, "haproxy", "check"), user, tools };
    const { goal, problems: ofCertificates } = await this.#checkCertificates(
      wanted,
      this.#stored?.certificates ?? [],
      place,
    );
    if (!isDeepStrictEqual(goal, this.#stored)) replaceVolatileFileSync(join(keys, GOAL_NAME), JSON.stringify(goal));
    this.#stored = goal;
    const { namespacePath, namespaceId, sources } = await links.hold(
      "proxy",
      goal.services.map(({ networkId }) => networkId),
    );
    const whole = planProxy(goal, fitToHost(this.#options.settings, user), (id) => sources.get(id)?.client ?? "");

    await Promise.all([program.settled(), program.endIfSilent()]);
    const open = (await program.serving()?.readOpenFrontends()) ?? [];
    const bound = program.processes().flatMap(({ boundFrontends }) => boundFrontends);
    const refused = await checkPorts(whole.frontends, { open, bound, ownPorts });
    for (const [{ name }, fault] of refused)
      if (!isDeepStrictEqual(this.#listeners.get(name), fault)) this.#options.logger.warn(fault.problem);
    const plan = {
      ...whole,
      head: `# HAProxy ${readHaproxyVersion(tools)} in ${namespaceId}\n${whole.head}`,
      frontends: whole.frontends.filter((frontend) => !refused.has(frontend)),
    };
    if (this.#plan === undefined || !isDeepStrictEqual(plan, this.#plan)) this.#plan = plan;
    const isNeeded = plan.frontends.length + bound.length > 0;
    const keyDir = join(keys, "haproxy", "start");
    const waiting = isNeeded ? await program.apply({ plan: this.#plan, user, namespacePath, keyDir }) : [];

    const problem = program.problem() ?? MUST_WAIT;
    const lacking = program.serving() === undefined ? plan.frontends : waiting;
    const obstacles = new Map([...lacking.map((part) => [part, { cause: problem, problem }] as const), ...refused]);
    this.#problems = [
      ...ofCertificates,
      ...[...obstacles].map(([{ networkIds }, fault]) => ({ networkIds, text: fault.problem })),
    ];
    this.#listeners = new Map<string, ListenerState>([
      ...plan.frontends.map(({ name }) => [name, "open"] as const),
      ...[...obstacles].map(([{ name }, fault]) => [name, fault] as const),
    ]);
    return obstacles.size > 0 || isEmpty(wanted) ? RETRY_MS : CHECK_INTERVAL_MS;
  }

  async #hasLastRequests(): Promise<boolean> {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - (this.#unneededSinceMs ??= nowMs) > LAST_REQUESTS_MS) return false;
    const usages = await Promise.all(this.processes().map((process) => process.readUsage()));
    return usages.some(({ projects }) => projects.length > 0);
  }

  #prepareFolders(): JailUser {
    makeProxyStatusDir(this.#options.runDir);
    // A jail shows a program only its own folder.
    chmodSync(this.#dir, 0o700);
    return this.#options.users.userOf(this.#dir);
  }

  #forAll(text: string): ProxyProblem {
    return { networkIds: this.#wanted?.goal.services.map(({ networkId }) => networkId) ?? [], text };
  }

  async #remove(): Promise<void> {
    await this.#program.release();
    removeMemoryFolder(this.#keysPath);
    await this.#program.remove();
    await this.#options.links.release("proxy");
    this.#stored = undefined;
    this.#plan = undefined;
    this.#problems = [];
    this.#listeners.clear();
  }
}

function isEmpty({ services, routes, redirects, certificates }: ProxyGoal): boolean {
  return (
    services.length + routes.length + redirects.length === 0 &&
    certificates.every(({ challenge }) => challenge === undefined)
  );
}

/** Each connection needs two descriptors, and HAProxy inherits our limit. */
function fitToHost(settings: ProxySettings, user: JailUser): ProcessSettings {
  const descriptorCount = Number(
    /^Max open files +\S+ +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity,
  );
  return {
    clientTimeoutMs: CLIENT_TIMEOUT_MS,
    ...settings,
    user,
    maxConnections: Math.min(settings.maxConnections, Math.floor((descriptorCount - SPARE_DESCRIPTORS) / 2)),
    threadCount:
      settings.threadCount ?? Math.min(Math.ceil(availableParallelism() / CORES_PER_THREAD), MAXIMUM_THREADS),
  };
}
