/** Holds one floating address while `planFloatingAddress` says so, and hands it over when it cannot be served. */
import type { Clock } from "#base/clock.ts";
import { messageWithHint } from "#base/errors.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { pause, succeeds } from "#base/waiting.ts";
import type { Carrier, HolderSettings, WantedAddress } from "./holder-protocol.ts";
import { announce, findOwner, type Lan } from "./lan.ts";
import type { Leases } from "./leases.ts";
import { type Notice, sendNotice } from "./notices.ts";
import { planFloatingAddress, rankOf } from "./plan-floating-address.ts";

export type CarrierState = "serving" | "unreachable" | "dead";

export interface Holder {
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly leases: Leases;
  settings: HolderSettings;
  /** @throws BlixardError if this node cannot have the address */
  findLan(address: string): Promise<Lan>;
  ask(carrier: Carrier, serviceIds: readonly string[]): Promise<CarrierState>;
}

/** Nodes ask at different intervals, so that they seldom take the address at the same time. */
const INTERVAL_PER_RANK_MS = 500;
/** After a notice, each node gives those before it this long to take the address. */
const TURN_MS = 300;
/** Each question starts a process. With this pause for each address, a node asks at most 20 times a second. */
const REST_PER_ADDRESS_MS = 50;
const MAXIMUM_INTERVAL_MS = 30_000;
/** An announcement can be lost. */
const ANNOUNCEMENTS = 3;
const MAXIMUM_FAILURES = 2;
const MAXIMUM_UNHEALTHY_PEERS = 16;

export class FloatingAddress {
  /** Explains why this node does not take it. */
  problem: string | undefined;
  readonly #holder: Holder;
  readonly #address: string;
  readonly #removed = new AbortController();
  readonly #rounds: Repetition;
  #wanted: WantedAddress;
  /** The carriers that have answered since the address needs them. One that is still starting must not move it. */
  #proven = new Set<Carrier>();
  /** Counts the hand-overs, each of which outdates what was observed before it. */
  #handOvers = 0;
  #isAwaitingTurn = false;
  #lastOwner: string | undefined;
  #conflicts = 0;
  #failures = 0;
  #announcementsLeft = 0;

  constructor(wanted: WantedAddress, holder: Holder) {
    this.#wanted = wanted;
    this.#address = wanted.address;
    this.#holder = holder;
    const task = { name: "floating_address", clock: holder.clock, signal: this.#removed.signal } as const;
    this.#rounds = holder.tasks.repeat(task, async () => {
      await this.#runRound().catch((error: unknown) => this.#giveUp(messageWithHint(error)));
      return this.#intervalMs();
    });
  }

  get isHeld(): boolean {
    return this.#holder.leases.has(this.#address);
  }

  /** Takes the address over from the process that this one replaces. */
  async adopt(): Promise<void> {
    const lan = await this.#holder.findLan(this.#address);
    if (!lan.hasAddress) return;
    this.#proven = new Set(this.#wanted.carriers);
    await this.#holder.leases.take(this.#address, lan.interfaceName);
  }

  start(): void {
    // All nodes learn of a new address at the same time.
    this.#rounds.start(this.#intervalMs());
  }

  update(wanted: WantedAddress): void {
    this.#wanted = wanted;
    this.#proven = this.#proven.intersection(new Set(wanted.carriers));
  }

  remove(): Promise<void> {
    this.#removed.abort();
    this.#handOvers += 1;
    return this.#holder.leases.drop(this.#address);
  }

  dependsOn(carrier: Carrier): boolean {
    return this.isHeld && this.#proven.has(carrier);
  }

  async onDeath(carrier: Carrier): Promise<void> {
    if (this.dependsOn(carrier)) await this.#giveUp(this.#explain(`its ${carrier} does not answer`));
  }

  async onNotice({ kind, nodeId: senderId }: Notice, senderAddress: string): Promise<void> {
    const lan = await this.#holder.findLan(this.#address);
    if (!lan.contains(senderAddress)) return;
    if (this.isHeld) return kind === "free" ? this.#notify("taken") : this.#settleTie(senderId, lan);
    if (kind === "taken") this.#handOvers += 1;
    else if (!this.#isAwaitingTurn) await this.#succeed(senderId, lan);
  }

  /** A busy node can miss its turn, so that two take the address. The one that comes later in the line gives way. */
  async #settleTie(rivalId: string, lan: Lan): Promise<void> {
    const { nodeId, peers, tools } = this.#holder.settings;
    const isNewHere = this.#announcementsLeft > 0;
    if (!isNewHere) return;
    const comesFirst = rankOf(this.#address, nodeId, peers) < rankOf(this.#address, rivalId, peers);
    this.#handOvers += 1;
    await (comesFirst ? announce(this.#address, lan, tools) : this.#holder.leases.drop(this.#address));
  }

  async #succeed(predecessorId: string, lan: Lan): Promise<void> {
    const { clock, leases, settings } = this.#holder;
    const handOvers = ++this.#handOvers;
    const candidates = settings.peers.filter(({ id }) => id !== predecessorId);
    this.#isAwaitingTurn = true;
    const rank = rankOf(this.#address, settings.nodeId, candidates);
    await pause(clock, Math.min(MAXIMUM_INTERVAL_MS, rank * TURN_MS));
    const obstacle = await this.#findObstacle();
    this.#isAwaitingTurn = false;
    if (obstacle !== undefined || handOvers !== this.#handOvers || this.#removed.signal.aborted) return;
    this.#handOvers += 1;
    this.#announcementsLeft = ANNOUNCEMENTS;
    this.problem = undefined;
    await Promise.all([this.#notify("taken"), leases.take(this.#address, lan.interfaceName)]);
    if (this.isHeld) await announce(this.#address, lan, settings.tools);
  }

  async #runRound(): Promise<void> {
    const { leases, settings } = this.#holder;
    const [address, isHolding, handOvers] = [this.#address, this.isHeld, this.#handOvers];
    const lan = await this.#holder.findLan(address);
    const owner = await findOwner(address, lan, isHolding ? 1 : 2, settings.tools);
    const rival =
      owner === undefined
        ? undefined
        : { isUnhealthyNode: await this.#isUnhealthyNode(owner, lan), hasLowerMacAddress: owner < lan.macAddress };
    const earlierConflicts = owner === this.#lastOwner ? this.#conflicts : 0;
    this.#lastOwner = owner;
    this.#conflicts = isHolding && rival !== undefined ? earlierConflicts + 1 : 0;
    const isHealthy = settings.peers.some((peer) => peer.id === settings.nodeId && peer.isHealthy);
    const observation = { isHolding, isHealthy, rival, earlierConflicts };
    // Only a node that would have the address asks its programs.
    const isWanted = planFloatingAddress({ ...observation, canServe: true }) !== "release";
    const obstacle = isWanted ? await this.#findObstacle() : undefined;
    // Observations from before a hand-over, or a freeze of this process, no longer count.
    if (handOvers !== this.#handOvers || isHolding !== this.isHeld) return;
    this.#failures = obstacle === undefined ? 0 : this.#failures + 1;
    const canServe = this.#failures < (isHolding ? MAXIMUM_FAILURES : 1);
    const step = planFloatingAddress({ ...observation, canServe });
    this.problem = undefined;
    if (step === "release") return canServe ? leases.drop(address) : this.#giveUp(obstacle);
    await leases.take(address, lan.interfaceName);
    if (step === "claim") this.#announcementsLeft = ANNOUNCEMENTS;
    if (!isHolding) await this.#notify("taken");
    if (this.#announcementsLeft-- > 0 && this.isHeld) await announce(address, lan, settings.tools);
  }

  async #findObstacle(): Promise<string | undefined> {
    const { carriers, serviceIds } = this.#wanted;
    if (carriers.length === 0) return this.#explain("it can open none of its ports");
    for (const carrier of carriers) {
      const state = await this.#holder.ask(carrier, serviceIds);
      if (state === "unreachable") return this.#explain("its proxy reaches no VM of its services");
      if (!this.#wanted.carriers.includes(carrier)) continue;
      if (state === "serving") this.#proven.add(carrier);
      // The holder watches the carriers of an address that it has.
      else if (!this.isHeld) return this.#explain(`its ${carrier} does not answer`);
    }
    return undefined;
  }

  async #isUnhealthyNode(macAddress: string, lan: Lan): Promise<boolean> {
    const { peers, nodeId, tools } = this.#holder.settings;
    const unhealthy = peers.filter(({ id, isHealthy }) => !isHealthy && id !== nodeId);
    const owners = unhealthy.slice(0, MAXIMUM_UNHEALTHY_PEERS).map(({ address }) => findOwner(address, lan, 1, tools));
    return (await Promise.all(owners)).includes(macAddress);
  }

  async #giveUp(problem: string | undefined): Promise<void> {
    this.problem = problem;
    if (!this.isHeld || this.#removed.signal.aborted) return;
    this.#handOvers += 1;
    await this.#holder.leases.drop(this.#address);
    await this.#notify("free");
  }

  async #notify(kind: Notice["kind"]): Promise<void> {
    const notice = { kind, address: this.#address, nodeId: this.#holder.settings.nodeId };
    await succeeds(this.#holder.findLan(this.#address).then(({ hostAddress }) => sendNotice(notice, hostAddress)));
  }

  #explain(reason: string): string {
    return `this node does not take ${this.#address}, because ${reason}`;
  }

  #intervalMs(): number {
    const { nodeId, peers, addresses } = this.#holder.settings;
    const restMs = addresses.length * REST_PER_ADDRESS_MS;
    if (this.isHeld) return this.#announcementsLeft > 0 ? 0 : restMs;
    return restMs + Math.min(MAXIMUM_INTERVAL_MS, (rankOf(this.#address, nodeId, peers) + 1) * INTERVAL_PER_RANK_MS);
  }
}
