/**
 * The network between machines, with connections that behave like TCP. Messages arrive in order or not at all. While a
 * link is cut, they wait, and each end gives up after its own time. A message can arrive after its sender has given up.
 */
import type { SeededRandom } from "#test/support/seeded-random.ts";
import type { SimulatedProcess } from "./process.ts";
import type { Scheduler, Timer } from "./scheduler.ts";

export interface NetworkFaults {
  /** Probability that a message breaks its connection, instead of arriving. */
  loss: number;
  /** Probability that a message takes up to `SLOW_MS`. */
  slowness: number;
}

export interface Network<Listener extends { readonly process: SimulatedProcess }> {
  readonly faults: NetworkFaults;
  /** The processes that accept connections, by machine. */
  readonly listeners: Map<string, Listener>;
  /** Packets pass in both directions. */
  isLinked(left: string, right: string): boolean;
  /** Packets pass in this direction. */
  carries(from: string, to: string): boolean;
  /** The link is cut, or was at some time since then. */
  wasCutSince(left: string, right: string, sinceMs: number): boolean;
  /** Cuts the links between two groups of machines, until the result is called. */
  cut(left: readonly string[], right: readonly string[]): () => void;
  /** Like `cut`, but only the packets from the first group to the second are lost. */
  cutOneWay(from: readonly string[], to: readonly string[]): () => void;
  /** Call this when a process was killed or paused, or continues. */
  refresh(): void;
  latencyMs(): number;
  /** Decides about one packet outside a connection. */
  losesPacket(): boolean;
  /** @param accept runs in the listener's process when the connection arrives */
  connect(request: ConnectRequest, accept: (listener: Listener, end: ConnectionEnd) => void): ConnectionEnd;
}

export interface ConnectRequest {
  readonly from: SimulatedProcess;
  readonly to: string;
  /** The caller gives up if the other side is silent for between one and two times this. */
  readonly silenceMs: number;
}

export interface ConnectionEnd {
  /** Runs `deliver` in the other process, unless the connection breaks. */
  send(deliver: () => void): void;
  /** The other side gets what was sent before, and then notices it. */
  close(): void;
  /** Called once if the connection ends, unless this side has closed it. */
  onBroken: () => void;
}

const SLOW_MS = 1500;
/** Only TCP's keep-alive shows a listener that its caller is gone. */
const LISTENER_SILENCE_MS = 30_000;

interface Cut {
  readonly from: readonly string[];
  readonly to: readonly string[];
  readonly isOneWay: boolean;
}

interface Side {
  readonly machine: string;
  readonly silenceMs: number;
  process: SimulatedProcess | undefined;
  isClosed: boolean;
  onBroken: () => void;
  /** It has sent these messages, and they have reached the cut link. */
  readonly held: (() => void)[];
  /** These have not reached the link yet. */
  readonly underWay: (() => void)[];
  lastArrivalMs: number;
  giveUp: Timer | undefined;
}

interface Wire extends Pick<Network<never>, "faults" | "isLinked" | "carries" | "latencyMs"> {
  readonly scheduler: Scheduler;
  readonly random: SeededRandom;
}

export function createNetwork<Listener extends { readonly process: SimulatedProcess }>(
  scheduler: Scheduler,
  random: SeededRandom,
): Network<Listener> {
  const faults = { loss: 0, slowness: 0 };
  const listeners = new Map<string, Listener>();
  const cuts = new Set<Cut>();
  const endsMs = new Map<Cut, number>();
  const connections = new Set<Connection>();
  const wire: Wire = { scheduler, random, faults, isLinked, carries, latencyMs };

  function isLinked(one: string, other: string): boolean {
    for (const cut of cuts) if (separates(cut, one, other)) return false;
    return true;
  }

  function carries(from: string, to: string): boolean {
    for (const cut of cuts) if (blocks(cut, from, to)) return false;
    return true;
  }

  function begin(cut: Cut): () => void {
    cuts.add(cut);
    refresh();
    return () => {
      if (!cuts.delete(cut)) return;
      endsMs.set(cut, scheduler.nowMs);
      refresh();
    };
  }

  function latencyMs(): number {
    return random.between(0.1, random.chance(faults.slowness) ? SLOW_MS : 3);
  }

  function refresh(): void {
    for (const connection of connections) connection.refresh();
  }

  return {
    faults,
    listeners,
    isLinked,
    carries,
    latencyMs,
    wasCutSince: (one, other, sinceMs) =>
      !isLinked(one, other) || endsMs.entries().some(([cut, endMs]) => endMs >= sinceMs && separates(cut, one, other)),
    losesPacket: () => random.chance(faults.loss),
    refresh,
    cut: (from, to) => begin({ from, to, isOneWay: false }),
    cutOneWay: (from, to) => begin({ from, to, isOneWay: true }),
    connect(request, accept) {
      const connection: Connection = new Connection(wire, request, () => connections.delete(connection));
      connections.add(connection);
      connection.open(
        () => listeners.get(request.to),
        (listener, end) => accept(listener, end),
      );
      return connection.endOf(connection.caller);
    },
  };
}

function blocks(cut: Cut, from: string, to: string): boolean {
  return cut.isOneWay ? from !== to && cut.from.includes(from) && cut.to.includes(to) : separates(cut, from, to);
}

function separates({ from: left, to: right }: Cut, one: string, other: string): boolean {
  const isBetween = (left.includes(one) && right.includes(other)) || (left.includes(other) && right.includes(one));
  return isBetween && one !== other;
}

class Connection {
  readonly caller: Side;
  readonly #callee: Side;
  readonly #wire: Wire;
  readonly #onClosed: () => void;

  constructor(wire: Wire, { from, to, silenceMs }: ConnectRequest, onClosed: () => void) {
    this.#wire = wire;
    this.#onClosed = onClosed;
    this.caller = createSide(from.machine, silenceMs, from);
    this.#callee = createSide(to, LISTENER_SILENCE_MS, undefined);
  }

  open<Listener extends { readonly process: SimulatedProcess }>(
    findListener: () => Listener | undefined,
    accept: (listener: Listener, end: ConnectionEnd) => void,
  ): void {
    this.refresh();
    if (this.caller.isClosed) return;
    this.#transmit(this.caller, () => {
      const listener = findListener();
      if (listener?.process.isAlive !== true) return this.#close(this.#callee);
      this.#callee.process = listener.process;
      listener.process.enter(() => accept(listener, this.endOf(this.#callee)));
      this.refresh();
    });
  }

  endOf(side: Side): ConnectionEnd {
    const other = this.#otherThan(side);
    return {
      send: (deliver) => {
        if (side.isClosed) return;
        const isLost = this.#wire.random.chance(this.#wire.faults.loss);
        this.#transmit(side, () => {
          if (isLost) this.#break(other);
          else if (!other.isClosed) other.process?.enter(deliver);
        });
      },
      close: () => this.#close(side),
      set onBroken(listener: () => void) {
        side.onBroken = listener;
      },
    };
  }

  /** Follows a change of the link or of the processes. */
  refresh(): void {
    const { scheduler, random } = this.#wire;
    const isLinked = this.#isLinked();
    for (const side of [this.caller, this.#callee]) {
      if (side.process?.isAlive === false) this.#close(side);
      // The kernel often has sent the data of a closed socket long ago, or has dropped it.
      if (isLinked && side.isClosed && side.held.length > 1 && random.chance(0.5))
        side.held.splice(0, side.held.length - 1);
      if (isLinked) for (const arrive of side.held.splice(0)) arrive();
      const isSilent = !isLinked || this.#otherThan(side).process?.isPaused === true;
      if (isSilent && !side.isClosed) {
        side.giveUp ??= scheduler.after(random.between(1, 2) * side.silenceMs, () => this.#break(side));
      } else {
        side.giveUp?.cancel();
        side.giveUp = undefined;
      }
    }
  }

  #transmit(from: Side, arrive: () => void): void {
    const { scheduler } = this.#wire;
    from.lastArrivalMs = Math.max(from.lastArrivalMs + 0.001, scheduler.nowMs + this.#wire.latencyMs());
    // Some tests use real timers, which do not fire in order.
    from.underWay.push(arrive);
    scheduler.after(from.lastArrivalMs - scheduler.nowMs, () => {
      const first = from.underWay.shift() ?? arrive;
      if (this.#passes(from)) first();
      else from.held.push(first);
    });
  }

  #close(side: Side): void {
    if (side.isClosed) return;
    side.isClosed = true;
    side.giveUp?.cancel();
    const other = this.#otherThan(side);
    if (other.isClosed) this.#onClosed();
    else this.#transmit(side, () => this.#break(other));
  }

  #break(side: Side): void {
    if (side.isClosed) return;
    this.#close(side);
    side.process?.enter(() => side.onBroken());
  }

  /** An open connection delivers in the direction that works, until one end gives up. A new one needs both. */
  #passes(from: Side): boolean {
    if (this.#isLinked()) return true;
    const isOpen = this.#callee.process !== undefined && from.held.length === 0;
    return isOpen && this.#wire.carries(from.machine, this.#otherThan(from).machine);
  }

  #isLinked(): boolean {
    return this.#wire.isLinked(this.caller.machine, this.#callee.machine);
  }

  #otherThan(side: Side): Side {
    return side === this.caller ? this.#callee : this.caller;
  }
}

function createSide(machine: string, silenceMs: number, process: SimulatedProcess | undefined): Side {
  return {
    machine,
    silenceMs,
    process,
    isClosed: false,
    onBroken: () => undefined,
    held: [],
    underWay: [],
    lastArrivalMs: 0,
    giveUp: undefined,
  };
}
