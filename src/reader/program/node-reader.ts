/**
 * Reads the packets of all networks of a node. Each tap has its own decoder, and each project its share of the memory.
 * It has no clock and does no I/O.
 *
 * The capture sees a packet before the router has checked its source. So a packet belongs to the VM whose tap it has
 * passed, whatever it says, and only if it has that VM's address.
 */
import { isWithinShare } from "#base/shares.ts";
import { createCallDecoder } from "#calls/call-decoder.ts";
import { type CallDecoder, linkTypes } from "#calls/call.ts";
import { MemoryBudget } from "#calls/memory-budget.ts";
import { ShapeCache } from "#calls/shapes/shape-cache.ts";
import { addressToNumber } from "#model/address-range.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import { ETHERNET_BYTES } from "../capture/packet-filter.ts";
import type { PacketListener } from "../capture/packet-ring.ts";
import type { LossReason, NetworkSettings, Report, TapSettings } from "../messages.ts";
import type { Request } from "./kept-requests.ts";
import { RecentRoom } from "./recent-requests.ts";
import { VmCalls } from "./vm-calls.ts";

export interface NetworkReader extends PacketListener {
  /** The time of its latest packet. */
  readonly latestMs: number;
  /** @param nowMs all packets until this time have been read */
  advance(nowMs: number): void;
}

export interface NodeReader {
  /** What is left out is no longer read. */
  apply(networks: readonly NetworkSettings[], nowMs: number): void;
  networkOf(networkId: string): NetworkReader | undefined;
  claim(vmIds: readonly string[], claim: CallClaim, nowMs: number): void;
  /** Reports the counts and the losses since the last call. */
  reportCounts(timeMs: number): void;
}

export interface NodeReaderOptions {
  readonly report: (report: Report) => void;
  /** Gets each bug that traffic has caused. The reader goes on. */
  readonly onError: (error: unknown) => void;
}

const MEBIBYTE = 2 ** 20;
/** The whole node has this much for each purpose. A project gets at most half of what the others leave. */
export const readerMemoryBytes = {
  connections: 16 * MEBIBYTE,
  counts: 4 * MEBIBYTE,
  steps: 2 * MEBIBYTE,
  requests: 4 * MEBIBYTE,
} as const;
const RECENT_BYTES = 3 * MEBIBYTE;

const SOURCE_OFFSET = ETHERNET_BYTES + 12;
const DESTINATION_OFFSET = ETHERNET_BYTES + 16;

type Budgets = Readonly<Record<keyof typeof readerMemoryBytes, MemoryBudget>>;

interface Project {
  readonly budgets: Budgets;
  readonly losses: Map<LossReason, number>;
}

interface Tap {
  readonly settings: TapSettings;
  readonly address: number;
  readonly calls: VmCalls;
  readonly decoder: CallDecoder;
}

export function createNodeReader({ report, onError }: NodeReaderOptions): NodeReader {
  const ofNode = createBudgets((purpose) => new MemoryBudget(readerMemoryBytes[purpose]));
  const room = new RecentRoom(RECENT_BYTES);
  const shapes = new ShapeCache();
  const projects = new Map<string, Project>();
  const networks = new Map<string, Network>();
  const tapsOf = (): IteratorObject<Tap> => networks.values().flatMap(({ taps }) => taps.values());

  return {
    apply(wanted, nowMs) {
      for (const [id, network] of networks) {
        if (wanted.some((settings) => settings.id === id)) continue;
        network.setTaps([], nowMs);
        networks.delete(id);
      }
      for (const settings of wanted) {
        const project = projects.getOrInsertComputed(settings.project, () => ({
          budgets: createBudgets((purpose) => new ProjectBudget(ofNode[purpose], readerMemoryBytes[purpose])),
          losses: new Map(),
        }));
        const context = { project, range: settings.range, shapes, room, report, onError };
        networks.getOrInsertComputed(settings.id, () => new Network(context)).setTaps(settings.taps, nowMs);
      }
    },
    networkOf: (networkId) => networks.get(networkId),
    claim(vmIds, claim, nowMs) {
      for (const { settings, calls } of tapsOf()) if (vmIds.includes(settings.vmId)) calls.claim(claim, nowMs);
    },
    reportCounts(timeMs) {
      for (const { calls } of tapsOf()) calls.reportCounts(timeMs);
      const losses = [...projects].flatMap(([project, own]) =>
        Array.from(own.losses, ([reason, count]) => ({ project, reason, count })),
      );
      report({ kind: "losses", losses });
      const used = new Set(networks.values().map(({ project }) => project));
      for (const [name, project] of projects) {
        if (used.has(project)) project.losses.clear();
        else projects.delete(name);
      }
    },
  };
}

function createBudgets(budgetOf: (purpose: keyof Budgets) => MemoryBudget): Budgets {
  return {
    connections: budgetOf("connections"),
    counts: budgetOf("counts"),
    steps: budgetOf("steps"),
    requests: budgetOf("requests"),
  };
}

/** With a fixed limit, two projects could leave nothing to a third. */
class ProjectBudget extends MemoryBudget {
  readonly #ofNode: MemoryBudget;
  readonly #nodeBytes: number;

  constructor(ofNode: MemoryBudget, nodeBytes: number) {
    super(nodeBytes / 2, ofNode);
    this.#ofNode = ofNode;
    this.#nodeBytes = nodeBytes;
  }

  override take(bytes: number): boolean {
    return isWithinShare(this.usedBytes + bytes, this.#nodeBytes - this.#ofNode.usedBytes) && super.take(bytes);
  }
}

interface NetworkContext extends NodeReaderOptions {
  readonly project: Project;
  readonly range: string;
  readonly shapes: ShapeCache;
  readonly room: RecentRoom;
}

class Network implements NetworkReader {
  readonly project: Project;
  /** The keys are the indexes of the interfaces. */
  readonly taps = new Map<number, Tap>();
  latestMs = 0;
  readonly #context: NetworkContext;

  constructor(context: NetworkContext) {
    this.#context = context;
    this.project = context.project;
  }

  setTaps(wanted: readonly TapSettings[], nowMs: number): void {
    const byIndex = new Map(wanted.map((settings) => [settings.index, settings]));
    for (const [index, tap] of this.taps) {
      const { vmId, address } = byIndex.get(index) ?? {};
      if (vmId !== tap.settings.vmId || address !== tap.settings.address) this.#close(tap, nowMs);
    }
    for (const settings of wanted) if (!this.taps.has(settings.index)) this.#open(settings);
  }

  packet(interfaceIndex: number, isToGuest: boolean, bytes: Buffer, start: number, end: number, timeMs: number): void {
    const tap = this.taps.get(interfaceIndex);
    this.latestMs = timeMs;
    if (tap === undefined || end - start < DESTINATION_OFFSET + 4) return;
    const [source, destination] = [
      bytes.readUInt32BE(start + SOURCE_OFFSET),
      bytes.readUInt32BE(start + DESTINATION_OFFSET),
    ];
    if ((isToGuest ? destination : source) !== tap.address || source === destination) return;
    try {
      tap.decoder.addPacket(linkTypes.ethernet, bytes, start, end, timeMs);
    } catch (error) {
      this.#recover(tap, error);
    }
  }

  dropped(packets: number): void {
    this.#countLoss("packets", packets);
  }

  advance(nowMs: number): void {
    for (const tap of [...this.taps.values()]) {
      try {
        tap.decoder.expire(nowMs);
        tap.calls.advance(nowMs);
      } catch (error) {
        this.#recover(tap, error);
      }
    }
  }

  /** One guest must not be able to end the reading of all others. */
  #recover(tap: Tap, error: unknown): void {
    this.#context.onError(error);
    this.#countLoss("malformed");
    this.#close(tap, this.latestMs);
    this.#open(tap.settings);
  }

  #open(settings: TapSettings): void {
    const { range, shapes, room, report } = this.#context;
    const { budgets } = this.project;
    const recent = room.open<Request>(this.project);
    const calls = new VmCalls({
      ...settings,
      range,
      budgets,
      recent,
      report,
      countLoss: (reason) => this.#countLoss(reason),
    });
    const decoder = createCallDecoder({ listener: calls, budget: budgets.connections, shapes });
    this.taps.set(settings.index, { settings, address: addressToNumber(settings.address) ?? 0, calls, decoder });
  }

  #close({ settings, decoder, calls }: Tap, nowMs: number): void {
    this.taps.delete(settings.index);
    decoder.close();
    calls.close(nowMs);
  }

  #countLoss(reason: LossReason, count = 1): void {
    this.project.losses.set(reason, (this.project.losses.get(reason) ?? 0) + count);
  }
}
