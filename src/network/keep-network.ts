/**
 * Keeps one network on this node as the cluster wants it. All work on its namespace takes turns.
 *
 *   adopted ── the cluster's first answer ──► in sync ◄──► a change, a failure or damage
 *      └─ serves its guests from the record, and changes nothing else
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { createSlots } from "#base/slots.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { Logger } from "#telemetry/port.ts";
import { tapNameOf } from "./guest-interface.ts";
import { createNamespace, findNamespace, type KeptNamespace } from "./host/kept-namespace.ts";
import type { ToolsIn } from "./host/network-tools.ts";
import type { Tunnels } from "./host/tunnels.ts";
import type { Edge } from "./edge/edge.ts";
import { pathOfNetwork, removeNetworkRecord, writeNetworkRecord } from "./network-records.ts";
import type { NetworkView } from "./plan/network-state.ts";
import { type ConnectionLimits, TUNNEL } from "./plan/plan-filter.ts";
import { readLinks, readRouter, type RouterReading } from "./router/read-router.ts";
import { findDamage, openRouter, type Router, syncRouter, updateRouter } from "./router/router.ts";
import { type PathWatch, watchPaths } from "./watch-paths.ts";

export interface KeptNetwork {
  readonly view: NetworkView;
  /** Undefined until it has a namespace. */
  readonly open: OpenNetwork | undefined;
  /** Why the last change has failed, and what to do. */
  readonly problem: string | undefined;
  /** The result of the last regular check. */
  readonly reading: RouterReading | undefined;
  /** Takes over what an earlier daemon has left. Call it before `want`. */
  adopt(): Promise<void>;
  /** Returns at once. @param vmIds the members that have changed */
  want(view: NetworkView, vmIds: ReadonlySet<string> | "all"): void;
  /** Resolves when what was wanted so far has been applied, or has failed. */
  settled(): Promise<void>;
  /** If `work` fails, everything is brought up to date again. @throws BlixardError NETWORK_UNAVAILABLE; errors of `work` */
  inTurn<T>(work: (router: Router) => Promise<T>): Promise<T>;
  /** The namespace stays, and its traffic goes on. */
  letGo(): Promise<void>;
  remove(): Promise<void>;
}

interface OpenNetwork {
  readonly router: Router;
  readonly paths: PathWatch;
}

export interface KeptNetworkOptions {
  readonly directory: string;
  readonly tunnels: Tunnels;
  readonly edge: Edge | undefined;
  readonly search: FindToolOptions;
  readonly toolsIn: ToolsIn;
  readonly limits: ConnectionLimits;
  readonly checkIntervalMs: number;
  readonly clock: Clock;
  readonly random: () => number;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** Resolves when the namespace may be created. */
  readonly whenFree: Promise<void>;
  readonly onApplied: () => void;
  readonly onFailure: (error: unknown) => void;
}

const RETRY = { initialMs: 200, maximumMs: 10_000 };
/** A check does not see every kind of damage, so every so many checks, everything is written again. */
const CHECKS_FOR_SYNC = 30;

export function keepNetwork(first: NetworkView, options: KeptNetworkOptions): KeptNetwork {
  const { directory, edge, search, toolsIn, clock, logger, tasks, checkIntervalMs } = options;
  const networkId = first.network.id;
  const place = { recordPath: pathOfNetwork(directory, networkId, ".namespace"), search, toolsIn };
  const stopping = new AbortController();
  const wake = createWakeSignal(clock);
  const turns = createSlots(1);
  const pending = { isAll: false, hasNewPaths: false, vmIds: new Set<string>() };
  const waiting = new Set<() => void>();
  let view = first;
  let open: OpenNetwork | undefined;
  let problem: string | undefined;
  let reading: RouterReading | undefined;
  let loop: Repetition | undefined;
  const say = (message: string): string => `network ${view.network.name}: ${message}`;
  const warn = (message: string, error?: unknown): void => logger.warn(say(message), {}, error);

  async function openIn(namespace: KeptNamespace, isAdopted: boolean): Promise<OpenNetwork> {
    const paths = watchPaths({
      ...options,
      namespacePath: namespace.path,
      view: () => view,
      onChange({ state, message }) {
        logger[state === "good" ? "info" : "warn"](say(message));
        pending.hasNewPaths = true;
        wake.wake();
      },
    });
    const blockedNodeIds = (): ReadonlySet<string> =>
      new Set(paths.reports.values().flatMap(({ nodeId, state }) => (state === "blocked" ? [nodeId] : [])));
    const router = await openRouter({ ...options, namespace, view: () => view, blockedNodeIds, warn }, isAdopted);
    return { router, paths };
  }

  function attachEdge({ namespace }: Router): void {
    const nodeAddress = view.neighbors.get(view.nodeId)?.innerAddress;
    if (nodeAddress !== undefined) edge?.attach({ networkId, namespacePath: namespace.path, nodeAddress });
  }

  async function applyPending(): Promise<void> {
    const { isAll, hasNewPaths, vmIds } = pending;
    if (!isAll && !hasNewPaths && vmIds.size === 0) return;
    Object.assign(pending, { isAll: false, hasNewPaths: false, vmIds: new Set() });
    open ??= await openIn((await findNamespace(place)) ?? (await createNamespace(place)), false);
    const { router, paths } = open;
    const record = (): Promise<void> => writeNetworkRecord(directory, view.network, router.locals.values());
    if (isAll) {
      // The record comes first, so that the next daemon finds the namespace in any case.
      if (router.filter === undefined) await record();
      await syncRouter(router);
      attachEdge(router);
      await record();
      paths.start();
    } else {
      const changes = await updateRouter(router, vmIds, hasNewPaths ? view.services.keys() : []);
      if (changes.some(({ before, after }) => before?.isLocal === true || after?.isLocal === true)) await record();
    }
    problem = undefined;
    options.onApplied();
  }

  async function check({ router }: OpenNetwork, count: number): Promise<void> {
    await router.namespace.keep();
    reading = await readRouter(router.namespace);
    // The view may be ahead of the kernel.
    const damage = pending.isAll ? undefined : findDamage(router, reading);
    if (damage !== undefined) warn(`restoring ${damage}, which another program has changed`);
    pending.isAll ||= damage !== undefined || count % CHECKS_FOR_SYNC === 0;
  }

  function startLoop(): Repetition {
    let nextCheckMs: number | undefined;
    let checks = 0;
    async function pass(signal: AbortSignal, onProgress: () => void): Promise<number> {
      await options.whenFree;
      const dueMs = (nextCheckMs ??= clock.monotonicMs() + checkIntervalMs);
      const served = [...waiting];
      try {
        await turns.run(signal, async () => {
          if (open !== undefined && clock.monotonicMs() >= dueMs) {
            nextCheckMs = clock.monotonicMs() + checkIntervalMs;
            await check(open, ++checks);
          }
          await applyPending();
        });
      } catch (error) {
        if (error === signal.reason) throw error;
        problem = messageWithHint(error);
        pending.isAll = true;
        options.onFailure(error);
        release([...waiting]);
        throw error;
      }
      onProgress();
      release(served);
      await wake.wait(signal, nextCheckMs);
      return 0;
    }
    const warning = say("could not be brought up to date; trying again");
    const task = {
      name: "networks",
      subject: `network ${view.network.name}`,
      warning,
      signal: stopping.signal,
    } as const;
    const passes = tasks.repeat({ ...task, clock, backoff: RETRY }, pass);
    passes.start();
    return passes;
  }

  function release(served: readonly (() => void)[]): void {
    for (const resolve of served) if (waiting.delete(resolve)) resolve();
  }

  async function stop(): Promise<void> {
    stopping.abort(new BlixardError("NETWORK_UNAVAILABLE", say("this node no longer has it")));
    await loop?.stop();
    release([...waiting]);
    await turns.run(new AbortController().signal, async () => open?.paths.stop());
  }

  return {
    get view() {
      return view;
    },
    get open() {
      return open;
    },
    get problem() {
      return problem;
    },
    get reading() {
      return reading;
    },
    async adopt() {
      try {
        const namespace = await findNamespace(place);
        if (namespace === undefined) return;
        open = await openIn(namespace, true);
        await namespace.keep();
        attachEdge(open.router);
        const { locals, taps } = open.router;
        for (const id of locals.keys()) if (taps.get(tapNameOf(id)) === "connected") edge?.setRunning(id, true);
      } catch (error) {
        warn("could not be taken over from the earlier daemon", error);
      }
    },
    want(next, vmIds) {
      view = next;
      if (vmIds === "all" || loop === undefined) pending.isAll = true;
      else for (const id of vmIds) pending.vmIds.add(id);
      wake.wake();
      loop ??= startLoop();
    },
    async settled() {
      if (loop === undefined || problem !== undefined || stopping.signal.aborted) return;
      wake.wake();
      await new Promise<void>((resolve) => waiting.add(resolve));
    },
    inTurn: (work) =>
      turns.run(stopping.signal, async () => {
        if (open === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", say(problem ?? "it is not ready yet"));
        return work(open.router).catch((error: unknown) => {
          pending.isAll = true;
          wake.wake();
          throw error;
        });
      }),
    async letGo() {
      await stop();
      await open?.router.namespace.letGo();
    },
    async remove() {
      await Promise.all([stop(), options.whenFree]);
      await edge?.detach(networkId);
      if (open !== undefined) await dismantle(open.router);
      await removeNetworkRecord(directory, networkId);
    },
  };
}

/** A guest or a socket may keep the namespace alive. It must not keep the tunnel's ID in use, or a way to other nodes. */
async function dismantle({ namespace, taps }: Router): Promise<void> {
  const names = [...(await readLinks(namespace)).keys()].filter((name) => name === TUNNEL || taps.has(name));
  await namespace.ip(names.map((name) => `link delete dev ${name}`));
  await namespace.remove();
}
