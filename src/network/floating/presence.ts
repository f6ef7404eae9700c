/**
 * What the host's kernel has of one floating address: its lease, and the rules that carry connections over a move.
 *
 *   absent ── take ──► held ── leave ──► finishing ── its last connection ends ──► absent
 *                       ▲                    │
 *                       └─────── take ───────┘
 */
import { readFile } from "node:fs/promises";
import type { Clock } from "#base/clock.ts";
import type { FloatingPeer } from "./holder-protocol.ts";
import type { Lan } from "./lan.ts";
import type { Leases } from "./leases.ts";
import type { SetPacketRules } from "./packet-rules.ts";
import type { AddressRules } from "./plan-packet-rules.ts";

export interface Kernel {
  readonly clock: Clock;
  readonly leases: Leases;
  readonly setRules: SetPacketRules;
}

type WantedRules = Pick<AddressRules, "tcpPorts" | "expectsSuccessor">;

/** A client may never close its connection, and the successor may miss the notice that the last one has ended. */
const MAXIMUM_FINISHING_MS = 3_600_000;
/** In /proc/net/tcp, these are TIME_WAIT and LISTEN. */
const STATES_WITHOUT_CLIENT = ["06", "0A"];

export class Presence {
  readonly #address: string;
  readonly #kernel: Kernel;
  #wanted: WantedRules = { tcpPorts: [], expectsSuccessor: false };
  #left: { readonly hostAddress: string; readonly timeMs: number; connectionCount?: number } | undefined;
  #predecessor: { readonly peer: FloatingPeer; readonly timeMs: number } | undefined;

  constructor(address: string, kernel: Kernel) {
    this.#address = address;
    this.#kernel = kernel;
  }

  get isHeld(): boolean {
    return this.#kernel.leases.has(this.#address) && this.#left === undefined;
  }

  get isFinishing(): boolean {
    return this.#left !== undefined;
  }

  /** Undefined: it is not finishing, or clients may not have heard of the successor yet. */
  get connectionsLeft(): number | undefined {
    return this.#left?.connectionCount;
  }

  get predecessor(): FloatingPeer | undefined {
    return this.#isRecent(this.#predecessor) ? this.#predecessor?.peer : undefined;
  }

  async update(wanted: WantedRules): Promise<void> {
    this.#wanted = wanted;
    if (this.#kernel.leases.has(this.#address)) await this.#applyRules();
  }

  /** Passes the packets of earlier connections on to this node from now on, or to none. */
  async follow(peer: FloatingPeer | undefined): Promise<void> {
    this.#predecessor = peer && { peer, timeMs: this.#kernel.clock.monotonicMs() };
    await this.#applyRules();
  }

  /** @throws BlixardError TOOL_FAILED */
  async take({ interfaceName }: Lan): Promise<void> {
    this.#left = undefined;
    await Promise.all([this.#kernel.leases.take(this.#address, interfaceName), this.#applyRules()]);
  }

  /** Another machine gets the new clients. */
  async leave({ hostAddress }: Lan): Promise<void> {
    this.#left = { hostAddress, timeMs: this.#kernel.clock.monotonicMs() };
    if (!(await this.#applyRules())) await this.drop();
  }

  /** Call it while another machine has the address. Resolves with whether this host has just dropped it. */
  async dropIfFinished(): Promise<boolean> {
    const left = this.#left;
    if (left === undefined) return false;
    const own = countConnections(await readFile("/proc/net/tcp", "utf8"), this.#address, this.#wanted.tcpPorts);
    // The packets for a predecessor pass this host too, and it has at least one connection.
    const count = own + Number(this.predecessor !== undefined);
    // The first reading may come before the successor's announcement.
    const isNeeded = count > 0 || left.connectionCount === undefined;
    left.connectionCount = count;
    if (this.#left !== left || (isNeeded && this.#isRecent(left) && this.#kernel.leases.has(this.#address)))
      return false;
    await this.drop();
    return true;
  }

  async drop(): Promise<void> {
    this.#left = undefined;
    this.#predecessor = undefined;
    await this.#kernel.leases.drop(this.#address);
    if (!this.#kernel.leases.has(this.#address)) await this.#kernel.setRules(this.#address, undefined);
  }

  #isRecent(event: { readonly timeMs: number } | undefined): boolean {
    return event !== undefined && this.#kernel.clock.monotonicMs() - event.timeMs < MAXIMUM_FINISHING_MS;
  }

  #applyRules(): Promise<boolean> {
    return this.#kernel.setRules(this.#address, {
      ...this.#wanted,
      hiddenBehind: this.#left?.hostAddress,
      predecessor: this.predecessor?.address,
    });
  }
}

/** @param table the text of /proc/net/tcp, which has the bytes of an address in reverse order */
function countConnections(table: string, address: string, ports: readonly number[]): number {
  const hex = Buffer.from(address.split(".").map(Number).toReversed()).toString("hex").toUpperCase();
  const sockets = [...table.matchAll(new RegExp(String.raw`: ${hex}:(\w+) \S+ (\w+)`, "g"))];
  return sockets.filter(
    ([, port = "", state = ""]) => ports.includes(Number.parseInt(port, 16)) && !STATES_WITHOUT_CLIENT.includes(state),
  ).length;
}
