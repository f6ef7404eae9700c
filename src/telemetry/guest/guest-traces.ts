/**
 * Keeps the latest spans of each guest, so that users see them without a backend. They stay encoded until somebody asks.
 *
 * They are apart from the recorder, because a guest chooses the IDs of its traces: there, it could displace the spans of
 * others, or have their traces exported. Here, each VM displaces only its own, and readers name the projects that count.
 */
import type { Clock } from "#base/clock.ts";
import { itemsOfLargestHolder } from "#base/shares.ts";
import type { Turns } from "#base/turns.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import { isInProjects, type TraceQuery, type TraceSearch } from "#model/telemetry/trace-search.ts";
import { vmAttributes, type VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { EncodedRequest } from "../otlp/encode/encoded-request.ts";
import { splitRequest } from "../otlp/encode/split-request.ts";
import { decodeSpan, readSpanHeads } from "./read-spans.ts";

export interface GuestTraces {
  /** Call it once for each machine. The spans outlive it. */
  open(vm: VmIdentity): GuestTraceKeeper;
  /** The spans of the trace, and of those that began during its boot or command. */
  read(traceId: string, projects: TraceQuery["projects"]): Promise<GuestTrace>;
  search(query: TraceQuery, search: TraceSearch): Promise<void>;
}

export interface GuestTraceKeeper extends Disposable {
  keep(request: EncodedRequest): void;
}

export interface GuestTrace {
  readonly spans: readonly RecordedSpan[];
  /** They are kept, but the answer has no room for them. */
  readonly droppedSpans: number;
}

export interface GuestTraceLimits {
  readonly totalBytes: number;
  readonly vmBytes: number;
  /** A machine's first spans belong to its boot, so later ones do not displace them. */
  readonly firstBytes: number;
}

const KIBIBYTE = 1024;
export const guestTraceLimits = {
  totalBytes: 32 * KIBIBYTE ** 2,
  vmBytes: 2 * KIBIBYTE ** 2,
  firstBytes: 256 * KIBIBYTE,
};
/** Reading one piece must not block the node. */
const PIECE_BYTES = 64 * KIBIBYTE;
/** Of a piece that cannot be divided. */
const MAXIMUM_PIECE_BYTES = 256 * KIBIBYTE;
const PIECE_OVERHEAD_BYTES = 256;
const ANSWER = { spans: 2_000, bytes: KIBIBYTE ** 2, linkedTraces: 32 };

interface Piece {
  readonly bytes: Buffer;
  /** By the node's clock. */
  readonly arrivalMs: number;
}

interface Shelf {
  readonly vm: VmIdentity;
  /** Oldest first. */
  readonly pieces: Piece[];
  /** Number of pieces at the beginning that are displaced last. */
  protectedPieces: number;
  bytes: number;
  /** Its newest machine, until that has ended. */
  keeper: GuestTraceKeeper | undefined;
}

export function createGuestTraces(
  clock: Pick<Clock, "now">,
  turns: Turns,
  limits: GuestTraceLimits = guestTraceLimits,
): GuestTraces {
  const shelves = new Map<string, Shelf>();
  let totalBytes = 0;

  function displace(shelf: Shelf): void {
    const index = Math.min(shelf.protectedPieces, shelf.pieces.length - 1);
    const [piece] = shelf.pieces.splice(index, 1);
    shelf.protectedPieces = index;
    shelf.bytes -= spaceOf(piece);
    totalBytes -= spaceOf(piece);
    if (shelf.pieces.length === 0) shelves.delete(shelf.vm.vmId);
  }

  /** In the project that has most: a VM that has ended, or else the one that has most. */
  function victim(): Shelf {
    const largest = itemsOfLargestHolder(
      shelves.values(),
      ({ vm }) => vm.project,
      ({ bytes }) => bytes,
    );
    const ended = largest.find(({ keeper }) => keeper === undefined);
    return ended ?? largest.reduce((most, shelf) => (shelf.bytes > most.bytes ? shelf : most));
  }

  function open(vm: VmIdentity): GuestTraceKeeper {
    let receivedBytes = 0;
    let isOpen = true;
    const keeper: GuestTraceKeeper = {
      keep(request) {
        for (const { bytes } of splitRequest("traces", request, PIECE_BYTES)) {
          if (isOpen && bytes.length <= MAXIMUM_PIECE_BYTES) add(bytes);
        }
      },
      [Symbol.dispose]() {
        isOpen = false;
        const shelf = shelves.get(vm.vmId);
        if (shelf?.keeper === keeper) shelf.keeper = undefined;
      },
    };

    function add(bytes: Uint8Array): void {
      // A small buffer may be part of a pool, which it would keep alive.
      const piece = { bytes: Buffer.allocUnsafeSlow(bytes.length), arrivalMs: clock.now() };
      piece.bytes.set(bytes);
      const shelf = shelves.getOrInsertComputed(vm.vmId, () => ({
        vm,
        pieces: [],
        protectedPieces: 0,
        bytes: 0,
        keeper,
      }));
      if (shelf.keeper !== keeper) Object.assign(shelf, { keeper, protectedPieces: 0 });
      receivedBytes += spaceOf(piece);
      if (receivedBytes <= limits.firstBytes) shelf.pieces.splice(shelf.protectedPieces++, 0, piece);
      else shelf.pieces.push(piece);
      shelf.bytes += spaceOf(piece);
      totalBytes += spaceOf(piece);
      while (shelf.bytes > limits.vmBytes) displace(shelf);
      while (totalBytes > limits.totalBytes) displace(victim());
    }

    return keeper;
  }

  return { open, ...createReader(shelves, turns) };
}

function createReader(shelves: ReadonlyMap<string, Shelf>, turns: Turns): Omit<GuestTraces, "open"> {
  /** Most pieces are ruled out without reading their spans. @param traceIds empty: all pieces */
  async function* piecesWith(traceIds: readonly string[], shelf: Shelf): AsyncGenerator<Piece> {
    const ids = traceIds.map((id) => Buffer.from(id, "hex"));
    for (const piece of [...shelf.pieces]) {
      await turns.end();
      if (ids.every((id) => !piece.bytes.includes(id)) && ids.length > 0) continue;
      yield piece;
    }
  }

  async function tracesLinkedTo(traceId: string, shelf: Shelf): Promise<ReadonlySet<string>> {
    const found = new Set<string>();
    const id = Buffer.from(traceId, "hex");
    for await (const piece of piecesWith([traceId], shelf)) {
      found.add(traceId);
      for (const head of readSpanHeads(piece.bytes)) {
        if (found.size > ANSWER.linkedTraces) return found;
        if (found.has(head.traceId) || !head.bytes.includes(id)) continue;
        const link = decodeSpan(head).links.findLast((each) => each.traceId === traceId);
        const relation = link?.attributes["blixard.link.relation"];
        if (relation === "boot" || relation === "command") found.add(head.traceId);
      }
    }
    return found;
  }

  return {
    async read(traceId, projects) {
      const spans: RecordedSpan[] = [];
      let droppedSpans = 0;
      const candidates = [...shelves.values()].filter(({ vm }) => isInProjects(projects, vm.project));
      const found: { readonly shelf: Shelf; readonly traceIds: ReadonlySet<string> }[] = [];
      for (const shelf of candidates) {
        const traceIds = await tracesLinkedTo(traceId, shelf);
        if (traceIds.size > 0) found.push({ shelf, traceIds });
      }
      for (const { shelf, traceIds } of found) {
        // Each VM has the same share of the answer.
        const room = { spans: ANSWER.spans / found.length, bytes: ANSWER.bytes / found.length };
        for await (const piece of piecesWith([...traceIds], shelf)) {
          for (const head of readSpanHeads(piece.bytes).filter((each) => traceIds.has(each.traceId))) {
            if (room.spans-- <= 0 || room.bytes <= 0) {
              droppedSpans++;
              continue;
            }
            room.bytes -= head.bytes.length;
            const span = decodeSpan(head);
            spans.push({ ...span, attributes: { ...span.attributes, ...vmAttributes(shelf.vm) } });
          }
        }
      }
      return { spans, droppedSpans };
    },
    async search({ projects, vmId }, search) {
      for (const shelf of [...shelves.values()]) {
        if (!isInProjects(projects, shelf.vm.project) || (vmId !== "" && vmId !== shelf.vm.vmId)) continue;
        for await (const piece of piecesWith([], shelf)) {
          for (const { traceId, name, startTimeMs, endTimeMs, isFailed, resource } of readSpanHeads(piece.bytes)) {
            const times = timesUntil(piece.arrivalMs, startTimeMs, endTimeMs);
            const service = resource.attributes["service.name"];
            search.add({ ...shelf.vm, ...times, traceId, name, service, isFailed, spans: 1, isOfApplication: true });
          }
        }
      }
    },
  };
}

/** A span has ended before it arrives. One that claims a later time would stay the newest of every search. */
function timesUntil(arrivalMs: number, startTimeMs: number, claimedEndMs: number) {
  const endTimeMs = Math.max(startTimeMs, claimedEndMs);
  const aheadMs = Math.max(0, endTimeMs - arrivalMs);
  return { startTimeMs: startTimeMs - aheadMs, endTimeMs: endTimeMs - aheadMs };
}

function spaceOf(piece: Piece | undefined): number {
  return piece === undefined ? 0 : piece.bytes.length + PIECE_OVERHEAD_BYTES;
}
