/** Holds one floating address while `planFloatingAddress` says so, and hands it over when it cannot be served. */
import { messageWithHint } from "#base/errors.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import { pause, succeeds } from "#base/waiting.ts";
import type { ClientList } from "./client-list.ts";
import type { Carrier, FloatingPeer, HolderSettings, HolderStatus, WantedAddress } from "./holder-protocol.ts";
import { announce, findOwner, type Lan } from "./lan.ts";
import { type Notice, sendNotice } from "./notices.ts";
import { isHealthyNode, planFloatingAddress, rankOf } from "./plan-floating-address.ts";
import { type Kernel, Presence } from "./presence.ts";

export type CarrierState = "serving" | "unreachable" | "dead";

export interface Holder extends Kernel {
  readonly tasks: Tasks;
  readonly clients: ClientList;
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
  readonly #holder: Holder;
  readonly #address: string;
  readonly #presence: Presence;
  readonly #removed = new AbortController();
  readonly #rounds: Repetition;
  #wanted: WantedAddress;
  /** Explains why this node does not take it. */
  #problem: string | undefined;
  /** The carriers that have answered since the address needs them. One that is still starting must not move it. */
  #proven = new Set<Carrier>();
  /** Counts the hand-overs, each of which outdates what was observed before it. */
  #handOvers = 0;
  #isAwaitingTurn = false;
  #isRelieving = false;
  #isResetting = false;
  #lastOwner: string | undefined;
  #conflicts = 0;
  #failures = 0;
  #announcementsLeft = 0;

  constructor(wanted: WantedAddress, holder: Holder) {
    this.#wanted = wanted;
    this.#address = wanted.address;
    this.#holder = holder;
    this.#presence = new Presence(wanted.address, holder);
    const task = { name: "floating_address", clock: holder.clock, signal: this.#removed.signal } as const;
    this.#rounds = holder.tasks.repeat(task, async () => {
      await this.#runRound().catch((error: unknown) => this.#giveUp(messageWithHint(error)));
      return this.#intervalMs();
    });
  }

  get isHeld(): boolean {
    return this.#presence.isHeld;
  }

  get status(): HolderStatus[string] {
    const { isHeld, isFinishing, connectionsLeft } = this.#presence;
    return { isHeld, isFinishing, connectionsLeft, problem: this.#problem };
  }

  /** Takes the address over from the process that this one replaces. */
  async adopt(): Promise<void> {
    const lan = await this.#holder.findLan(this.#address);
    if (!lan.hasAddress) return;
    this.#proven = new Set(this.#wanted.carriers);
    await this.#presence.take(lan);
  }

  start(): void {
    // All nodes learn of a new address at the same time.
    this.#rounds.start(this.#intervalMs());
  }

  update(wanted: WantedAddress): Promise<void> {
    this.#wanted = wanted;
    this.#proven = this.#proven.intersection(new Set(wanted.carriers));
    return this.#presence.update({
      tcpPorts: wanted.tcpPorts,
      expectsSuccessor: !isHealthyNode(this.#holder.settings),
    });
  }

  remove(): Promise<void> {
    this.#removed.abort();
    this.#handOvers += 1;
    return this.#presence.drop();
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
    if (kind === "taking") await this.#giveWay(senderId, lan);
    if (this.#presence.predecessor?.id === senderId) await this.#presence.follow(undefined);
    if (kind === "taking" || kind === "finished") return;
    if (this.isHeld) return kind === "free" ? this.#notify("taken") : this.#settleTie(senderId, lan);
    if (kind === "taken") this.#handOvers += 1;
    else if (!this.#isAwaitingTurn) await this.#succeed(senderId, lan);
  }

  async #giveWay(successorId: string, lan: Lan): Promise<void> {
    if (this.#isRelieving && this.#comesBefore(successorId)) return;
    this.#handOvers += 1;
    if (this.isHeld) await this.#presence.leave(lan);
  }

  /**
   * Prepares to take the address from a node that still serves it. If both answered ARP, a client could return to that node
   * with a connection to this one. Resolves with whether no other node has come first.
   */
  async #relieve(predecessor: FloatingPeer): Promise<boolean> {
    const handOvers = this.#handOvers;
    this.#isRelieving = true;
    await this.#notify("taking");
    await Promise.all([this.#presence.follow(predecessor), pause(this.#holder.clock, TURN_MS)]);
    this.#isRelieving = false;
    if (handOvers === this.#handOvers) return true;
    await this.#presence.follow(undefined);
    return false;
  }

  #comesBefore(rivalId: string): boolean {
    const { nodeId, peers } = this.#holder.settings;
    return rankOf(this.#address, nodeId, peers) < rankOf(this.#address, rivalId, peers);
  }

  /** A busy node can miss its turn, so that two take the address. The one that comes later in the line gives way. */
  async #settleTie(rivalId: string, lan: Lan): Promise<void> {
    const { tools } = this.#holder.settings;
    const isNewHere = this.#announcementsLeft > 0;
    if (!isNewHere) return;
    this.#handOvers += 1;
    await (this.#comesBefore(rivalId) ? announce(this.#address, lan, tools) : this.#presence.drop());
  }

  async #succeed(predecessorId: string, lan: Lan): Promise<void> {
    const { clock, settings } = this.#holder;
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
    this.#problem = undefined;
    await Promise.all([this.#notify("taken"), this.#presence.take(lan)]);
    await this.#announce(lan);
  }

  async #announce(lan: Lan): Promise<void> {
    if (this.isHeld) await announce(this.#address, lan, this.#holder.settings.tools);
    if (this.#presence.predecessor === undefined) this.#resetClients();
  }

  /** It takes a while if they are many, and the rounds must go on. */
  #resetClients(): void {
    if (!this.isHeld || this.#isResetting) return;
    this.#isResetting = true;
    this.#holder.tasks.run({ name: "floating_address" }, async () => {
      await this.#holder.clients.resetClients(this.#wanted);
      this.#isResetting = false;
    });
  }

  async #runRound(): Promise<void> {
    const { settings } = this.#holder;
    const [address, isHolding, handOvers] = [this.#address, this.isHeld, this.#handOvers];
    const lan = await this.#holder.findLan(address);
    const owner = await findOwner(address, lan, isHolding ? 1 : 2, settings.tools);
    await this.#watchPredecessor(owner, lan);
    const unhealthyOwner = owner === undefined ? undefined : await this.#findUnhealthyNode(owner, lan);
    const rival =
      owner === undefined
        ? undefined
        : { isUnhealthyNode: unhealthyOwner !== undefined, hasLowerMacAddress: owner < lan.macAddress };
    const earlierConflicts = owner === this.#lastOwner ? this.#conflicts : 0;
    this.#lastOwner = owner;
    this.#conflicts = isHolding && rival !== undefined ? earlierConflicts + 1 : 0;
    const isHealthy = isHealthyNode(settings);
    const observation = { isHolding, isHealthy, rival, earlierConflicts };
    // Only a node that would have the address asks its programs.
    const isWanted = planFloatingAddress({ ...observation, canServe: true }) !== "release";
    const obstacle = isWanted ? await this.#findObstacle() : undefined;
    // Observations from before a hand-over, or a freeze of this process, no longer count.
    if (handOvers !== this.#handOvers || isHolding !== this.isHeld) return;
    this.#failures = obstacle === undefined ? 0 : this.#failures + 1;
    const canServe = this.#failures < (isHolding ? MAXIMUM_FAILURES : 1);
    const step = planFloatingAddress({ ...observation, canServe });
    this.#problem = undefined;
    if (step === "release") return canServe ? this.#release(lan, isHealthy) : this.#giveUp(obstacle);
    const isRelief = unhealthyOwner !== undefined && unhealthyOwner.id !== this.#presence.predecessor?.id;
    if (isRelief && !(await this.#relieve(unhealthyOwner))) return;
    await this.#presence.take(lan);
    if (step === "claim") this.#announcementsLeft = ANNOUNCEMENTS;
    if (!isHolding) await this.#notify("taken");
    if (this.#announcementsLeft-- > 0) return this.#announce(lan);
    // A node that is cut off from the others may still reach clients, and claim the address. Its VMs are being replaced.
    const hasLostPeer = settings.peers.some(({ isLost }) => isLost === true);
    if (hasLostPeer && isHealthy && this.isHeld) await announce(address, lan, settings.tools);
  }

  /** Another machine has the address. Only a node that takes it from an unhealthy one passes connections on. */
  async #release(lan: Lan, isHealthy: boolean): Promise<void> {
    if (this.isHeld) return isHealthy ? this.#presence.drop() : this.#presence.leave(lan);
    if (await this.#presence.dropIfFinished()) await this.#notify("finished");
  }

  /** Once it is switched off, its clients must get a reset, so that they connect again. */
  async #watchPredecessor(owner: string | undefined, lan: Lan): Promise<void> {
    const { predecessor } = this.#presence;
    if (predecessor === undefined) return;
    const macAddress = await findOwner(predecessor.address, lan, 2, this.#holder.settings.tools);
    const hasReturned = this.#presence.isFinishing && macAddress === owner;
    if (macAddress === undefined || hasReturned) await this.#presence.follow(undefined);
    if (macAddress === undefined) this.#resetClients();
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

  async #findUnhealthyNode(macAddress: string, lan: Lan): Promise<FloatingPeer | undefined> {
    const { peers, nodeId, tools } = this.#holder.settings;
    const unhealthy = peers.filter(({ id, isHealthy }) => !isHealthy && id !== nodeId);
    const owners = unhealthy.slice(0, MAXIMUM_UNHEALTHY_PEERS).map(({ address }) => findOwner(address, lan, 1, tools));
    return unhealthy[(await Promise.all(owners)).indexOf(macAddress)];
  }

  async #giveUp(problem: string | undefined): Promise<void> {
    this.#problem = problem;
    if (!(this.isHeld || this.#presence.isFinishing) || this.#removed.signal.aborted) return;
    this.#handOvers += 1;
    await this.#presence.drop();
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
