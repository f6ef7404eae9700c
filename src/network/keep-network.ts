/**
 * Keeps one network on this node as the cluster wants it. All work on its namespace takes turns.
 *
 *   adopted ── the cluster's answer, or last-state.ts ──► in sync ◄──► a change, a failure or damage
 *      └─ serves its guests from the record, and changes nothing else
 */
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { createQueue } from "#base/slots.ts";
import type { Repetition } from "#base/tasks.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import type { NetworkMember } from "#model/network/network.ts";
import { type PortProbe, probePort } from "./checks/probe-port.ts";
import { tapNameOf } from "./guest-interface.ts";
import {
  ensureNamespace,
  findNamespace,
  type KeptNamespace,
  type KeptNamespaceOptions,
} from "./host/kept-namespace.ts";
import type { Edge } from "./edge/edge.ts";
import type { NetworkHost } from "./host/network-tools.ts";
import type { ParkedTaps } from "./router/parked-taps.ts";
import type { MemberUses, PathReport, PortState } from "./network-plane.ts";
import { pathOfNetwork, removeNetworkRecord, writeNetworkRecord } from "./network-records.ts";
import type { NetworkView } from "./plan/network-state.ts";
import { TUNNEL } from "./plan/plan-filter.ts";
import { readLinks, readRouter, type RouterReading } from "./router/read-router.ts";
import {
  connectTap,
  findDamage,
  openRouter,
  type Router,
  type RouterOptions,
  syncRouter,
  updateRouter,
} from "./router/router.ts";
import { countServiceConnections } from "./router/service-connections.ts";
import { type PathWatch, watchPaths } from "./watch-paths.ts";

interface OpenNetwork {
  readonly router: Router;
  readonly paths: PathWatch;
}

export interface KeptNetworkOptions extends NetworkHost, Pick<RouterOptions, "tunnels" | "limits" | "random"> {
  readonly edge: Edge | undefined;
  readonly parked: ParkedTaps;
  /** Returns the time until the next look for damage. */
  readonly nextCheckDelayMs: () => number;
  /** Resolves when the namespace may be created. */
  readonly whenFree: Promise<unknown>;
  readonly onApplied: () => void;
  /** Called after each turn, which may have changed a tap. */
  readonly onTurn: () => void;
  readonly onFailure: () => void;
}

const RETRY = { initialMs: 200, maximumMs: 10_000 };
/** A check does not see every kind of damage, so every so many checks, everything is written again. */
const CHECKS_FOR_SYNC = 30;

export class KeptNetwork {
  view: NetworkView;
  /** Undefined until it has a namespace. */
  open: OpenNetwork | undefined;
  /** The result of the last regular check. */
  reading: RouterReading | undefined;
  readonly #options: KeptNetworkOptions & KeptNamespaceOptions;
  readonly #stopping = new AbortController();
  readonly #wake: WakeSignal;
  readonly #inOrder = createQueue();
  /** These are the callers of `settled`. */
  readonly #waiting: (() => void)[] = [];
  #pending = { isAll: true, hasNewPaths: false, vmIds: new Set<string>() };
  /** Explains why the last change failed, and suggests a fix. */
  #failure: string | undefined;
  #loop: Repetition | undefined;
  #nextCheckMs: number | undefined;
  #checkCount = 0;

  constructor(view: NetworkView, options: KeptNetworkOptions) {
    this.view = view;
    this.#options = { ...options, recordPath: pathOfNetwork(options.directory, view.network.id, ".namespace") };
    this.#wake = createWakeSignal(options.clock);
  }

  /** Explains why the network does not work on this node, and suggests a fix. */
  get problem(): string | undefined {
    return this.#failure ?? this.#options.tunnels.problem(this.view.network.isEncrypted);
  }

  /** Takes over what an earlier daemon has left. Call it before `want`. */
  async adopt(): Promise<void> {
    try {
      const namespace = await findNamespace(this.#options);
      if (namespace === undefined) return;
      this.open = await this.#openIn(namespace, true);
      await namespace.keep();
      this.#attachEdge(namespace);
      const { locals, taps } = this.open.router;
      for (const id of locals.keys())
        if (taps.get(tapNameOf(id)) === "connected") this.#options.edge?.setRunning(id, true);
    } catch (error) {
      this.#warn("could not be taken over from the earlier daemon", error);
    }
  }

  /** Returns at once. @param vmIds the members that have changed */
  want(view: NetworkView, vmIds: ReadonlySet<string> | "all"): void {
    this.#pending.hasNewPaths ||= view.lostNodeIds.symmetricDifference(this.view.lostNodeIds).size > 0;
    this.view = view;
    if (vmIds === "all") this.#pending.isAll = true;
    else for (const id of vmIds) this.#pending.vmIds.add(id);
    this.#wake.wake();
    if (this.#loop !== undefined) return;
    const { tasks, clock } = this.#options;
    const warning = this.#say("could not be brought up to date; trying again");
    const task = { name: "networks", subject: `network ${view.network.name}`, warning, clock, backoff: RETRY } as const;
    this.#loop = tasks.repeat({ ...task, signal: this.#stopping.signal }, this.#pass.bind(this));
    this.#loop.start();
  }

  /** Resolves when what was wanted so far has been applied, or has failed. */
  async settled(): Promise<void> {
    if (this.#loop === undefined || this.#failure !== undefined || this.#stopping.signal.aborted) return;
    this.#wake.wake();
    await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  /** If `work` fails, everything is brought up to date again. @throws BlixardError NETWORK_UNAVAILABLE; errors of `work` */
  inTurn<T>(work: (router: Router) => Promise<T>): Promise<T> {
    return this.#inOrder(async () => {
      const { open, problem = "it is not ready yet" } = this;
      if (open === undefined) throw new BlixardError("NETWORK_UNAVAILABLE", this.#say(problem));
      try {
        return await work(open.router);
      } catch (error) {
        this.#pending.isAll = true;
        this.#wake.wake();
        throw error;
      } finally {
        this.#options.onTurn();
      }
    }, this.#stopping.signal);
  }

  /** @throws BlixardError TOOL_MISSING, TOOL_FAILED; the signal's reason */
  async probePort(vmId: string, probe: Omit<PortProbe, "address">, signal: AbortSignal): Promise<PortState> {
    const router = this.open?.router;
    const address = router?.locals.get(vmId)?.address;
    if (router === undefined || address === undefined) return "silent";
    const both = AbortSignal.any([signal, this.#stopping.signal]);
    return probePort(router.namespace.path, { ...probe, address }, this.#options.tools, both);
  }

  /** @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED */
  async usesOf(member: NetworkMember, drainTimeoutMs: number): Promise<MemberUses> {
    if (member.serviceIds.length > 0) return { isMember: true, inProgress: 0 };
    const [ofProxy, ofGuests] = await Promise.all([
      this.#options.edge?.usesOf(member.networkId, member.address),
      this.settled().then(() => this.#countConnectionsTo(member, drainTimeoutMs)),
    ]);
    return { isMember: ofProxy?.isMember ?? false, inProgress: (ofProxy?.inProgress ?? 0) + ofGuests };
  }

  /** The namespace stays, and its traffic goes on. */
  async letGo(): Promise<void> {
    await this.#stop();
    await this.open?.router.namespace.letGo();
  }

  async remove(): Promise<void> {
    const { whenFree, edge, directory } = this.#options;
    await Promise.all([this.#stop(), whenFree]);
    await edge?.detach(this.view.network.id);
    if (this.open !== undefined) await dismantle(this.open.router, this.#options.parked);
    await removeNetworkRecord(directory, this.view.network.id);
  }

  readonly #say = (message: string): string => `network ${this.view.network.name}: ${message}`;
  readonly #warn = (message: string, error?: unknown): void => this.#options.logger.warn(this.#say(message), {}, error);

  async #countConnectionsTo(member: NetworkMember, withinMs: number): Promise<number> {
    const [open, problem] = [this.open, this.#failure];
    if (open === undefined || open.router.taps.size === 0) return 0;
    if (problem !== undefined) throw new BlixardError("NETWORK_UNAVAILABLE", this.#say(problem));
    return countServiceConnections(open.router.namespace, member.address, withinMs);
  }

  async #openIn(namespace: KeptNamespace, isAdopted: boolean): Promise<OpenNetwork> {
    const options = { ...this.#options, view: () => this.view };
    const onChange = ({ state, message }: PathReport): void => {
      options.logger[state === "good" ? "info" : "warn"](this.#say(message));
      this.#pending.hasNewPaths = true;
      this.#wake.wake();
    };
    const paths = watchPaths({ ...options, namespacePath: namespace.path, onChange });
    const { blockedNodeIds } = paths;
    const router = await openRouter({ ...options, namespace, blockedNodeIds, warn: this.#warn }, isAdopted);
    return { router, paths };
  }

  #attachEdge({ path: namespacePath, id: namespaceId }: KeptNamespace): void {
    this.#options.edge?.attach({ network: this.view.network, namespacePath, namespaceId });
  }

  async #pass(signal: AbortSignal, onProgress: () => void): Promise<number> {
    await this.#options.whenFree;
    if (this.open !== undefined) this.#options.edge?.setBlocked(this.view.network.id, this.open.paths.blockedNodeIds());
    const servedCount = this.#waiting.length;
    try {
      await this.#inOrder(() => this.#checkIfDue().then(() => this.#applyPending()), signal);
    } catch (error) {
      if (error === signal.reason) throw error;
      this.#failure = messageWithHint(error);
      this.#pending.isAll = true;
      this.#options.onFailure();
      for (const resolve of this.#waiting.splice(0)) resolve();
      throw error;
    }
    onProgress();
    for (const resolve of this.#waiting.splice(0, servedCount)) resolve();
    await this.#wake.wait(signal, this.#nextCheckMs);
    return 0;
  }

  async #checkIfDue(): Promise<void> {
    const { clock, nextCheckDelayMs } = this.#options;
    this.#nextCheckMs ??= clock.monotonicMs() + nextCheckDelayMs();
    if (this.open === undefined || clock.monotonicMs() < this.#nextCheckMs) return;
    this.#nextCheckMs = clock.monotonicMs() + nextCheckDelayMs();
    this.#checkCount++;
    const { router } = this.open;
    await router.namespace.keep();
    this.reading = await readRouter(router.namespace);
    // The view may be ahead of the kernel.
    const damage = this.#pending.isAll ? undefined : findDamage(router, this.reading);
    if (damage !== undefined) this.#warn(`restoring ${damage}, which another program has changed`);
    this.#pending.isAll ||= damage !== undefined || this.#checkCount % CHECKS_FOR_SYNC === 0;
  }

  async #applyPending(): Promise<void> {
    const { isAll, hasNewPaths, vmIds } = this.#pending;
    if (!isAll && !hasNewPaths && vmIds.size === 0) return;
    this.#pending = { isAll: false, hasNewPaths: false, vmIds: new Set() };
    this.open ??= await this.#openIn(await ensureNamespace(this.#options), false);
    const { router, paths } = this.open;
    const record = () => writeNetworkRecord(this.#options.directory, this.view, router.locals.values());
    if (isAll) {
      // The record comes first, so that the next daemon finds the namespace in any case.
      if (router.filter === undefined) await record();
      await syncRouter(router);
      this.#attachEdge(router.namespace);
      await record();
      paths.start();
    } else {
      const changes = await updateRouter(router, vmIds, hasNewPaths ? this.view.services.keys() : []);
      if (changes.some(({ before, after }) => before?.isLocal === true || after?.isLocal === true)) await record();
    }
    await this.#connectParked(router);
    this.#failure = undefined;
    this.#options.onApplied();
  }

  async #connectParked(router: Router): Promise<void> {
    const { parked, edge } = this.#options;
    for (const member of parked.names.size === 0 ? [] : [...router.locals.values()]) {
      const name = tapNameOf(member.id);
      if (member.nodeId !== this.view.nodeId || router.taps.has(name)) continue;
      if (!(await parked.release(name, router.namespace))) continue;
      await connectTap(router, member, undefined);
      edge?.setRunning(member.id, true);
    }
  }

  async #stop(): Promise<void> {
    this.#stopping.abort(new BlixardError("NETWORK_UNAVAILABLE", this.#say("this node no longer has it")));
    await this.#loop?.stop();
    for (const resolve of this.#waiting.splice(0)) resolve();
    await this.#inOrder(async () => Promise.all([this.open?.paths.stop(), this.open?.router.resets.settled()]));
  }
}

/** A guest or a socket may keep the namespace alive. It must not keep the tunnel's ID in use, or a way to other nodes. */
async function dismantle({ namespace, taps }: Router, parked: ParkedTaps): Promise<void> {
  const links = await readLinks(namespace);
  const hasGuest = (name: string): boolean => (taps.get(name) ?? "waiting") !== "waiting";
  const names = [...links.keys()].filter((name) => name === TUNNEL || taps.has(name));
  await namespace.ip(names.filter((name) => !hasGuest(name)).map((name) => `link delete dev ${name}`));
  for (const name of names.filter(hasGuest)) await parked.park(name, namespace);
  await namespace.remove();
}
