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
import { ownerAttributes, vmAttributes, type VmIdentity } from "#model/telemetry/vm-attributes.ts";
import type { GuestSource } from "../guest-port.ts";
import type { EncodedRequest } from "../otlp/encode/encoded-request.ts";
import { splitRequest } from "../otlp/encode/split-request.ts";
import { decodeSpan, readSpanHeads } from "./read-spans.ts";

export interface GuestTraces {
  /** Call it once for each machine. The spans outlive it. */
  open(vm: VmIdentity): GuestTraceWriter;
  /** Keeps spans about the VM apart from its own. Each owner has as much room as a VM. */
  keepOfEdge(owner: string, vm: VmIdentity, request: EncodedRequest): void;
  /** The spans of the trace, and of those that began during its boot or command. */
  read(traceId: string, projects: TraceQuery["projects"]): Promise<GuestTrace>;
  search(query: TraceQuery, search: TraceSearch): Promise<void>;
}

export interface GuestTraceWriter extends Disposable {
  /** @param examples the evidence of a release may name these traces, so later spans must not displace them */
  keep(request: EncodedRequest, examples?: readonly string[]): void;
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
/** The maximum size of a piece that cannot be divided. */
const MAXIMUM_PIECE_BYTES = 256 * KIBIBYTE;
const PIECE_OVERHEAD_BYTES = 256;
const ANSWER = { spans: 2_000, bytes: KIBIBYTE ** 2, linkedTraces: 32 };

interface Piece {
  readonly bytes: Buffer;
  /** The time of arrival by the node's clock. */
  readonly arrivalMs: number;
}

interface VmBuffer {
  /** For the spans of a guest, it is the ID of the VM. */
  readonly owner: string;
  readonly vm: VmIdentity & Pick<GuestSource, "owner">;
  /** Oldest first. */
  readonly pieces: Piece[];
  /** Number of pieces at the beginning that are displaced last. */
  protectedPieces: number;
  bytes: number;
  /** Its newest machine, until that has ended. */
  writer: GuestTraceWriter | undefined;
}

export function createGuestTraces(
  clock: Pick<Clock, "now">,
  turns: Turns,
  limits: GuestTraceLimits = guestTraceLimits,
): GuestTraces {
  const buffers = new Map<string, VmBuffer>();
  let totalBytes = 0;

  function displace(buffer: VmBuffer): void {
    const index = Math.min(buffer.protectedPieces, buffer.pieces.length - 1);
    const [piece] = buffer.pieces.splice(index, 1);
    buffer.protectedPieces = index;
    buffer.bytes -= spaceOf(piece);
    totalBytes -= spaceOf(piece);
    if (buffer.pieces.length === 0) buffers.delete(buffer.owner);
  }

  /** Chooses from the project that uses most: a VM that has ended, or else the one that uses most. */
  function victim(): VmBuffer {
    const largest = itemsOfLargestHolder(
      buffers.values(),
      ({ vm }) => vm.project,
      ({ bytes }) => bytes,
    );
    const ended = largest.find(({ owner, vm, writer }) => owner === vm.vmId && writer === undefined);
    return ended ?? largest.reduce((most, buffer) => (buffer.bytes > most.bytes ? buffer : most));
  }

  function bufferOf(owner: string, vm: VmIdentity): VmBuffer {
    return buffers.getOrInsert(owner, { owner, vm, pieces: [], protectedPieces: 0, bytes: 0, writer: undefined });
  }

  function pieceOf(bytes: Uint8Array): Piece {
    // A small buffer may be part of a pool, which it would keep alive.
    const piece = { bytes: Buffer.allocUnsafeSlow(bytes.length), arrivalMs: clock.now() };
    piece.bytes.set(bytes);
    return piece;
  }

  function insert(buffer: VmBuffer, piece: Piece, index = buffer.pieces.length): void {
    buffer.pieces.splice(index, 0, piece);
    buffer.bytes += spaceOf(piece);
    totalBytes += spaceOf(piece);
    while (buffer.bytes > limits.vmBytes) displace(buffer);
    while (totalBytes > limits.totalBytes) displace(victim());
  }

  function keepOfEdge(owner: string, vm: VmIdentity, request: EncodedRequest): void {
    for (const { bytes } of splitRequest("traces", request, PIECE_BYTES)) insert(bufferOf(owner, vm), pieceOf(bytes));
  }

  function open(vm: VmIdentity): GuestTraceWriter {
    let receivedBytes = 0;
    let isOpen = true;
    const writer: GuestTraceWriter = {
      keep(request, examples = []) {
        for (const { bytes } of splitRequest("traces", request, PIECE_BYTES)) {
          if (!isOpen || bytes.length > MAXIMUM_PIECE_BYTES) continue;
          const piece = pieceOf(bytes);
          if (examples.some((id) => piece.bytes.includes(id, "hex"))) insert(bufferOf(exampleOwnerOf(vm), vm), piece);
          else add(piece);
        }
      },
      [Symbol.dispose]() {
        isOpen = false;
        const buffer = buffers.get(vm.vmId);
        if (buffer?.writer === writer) buffer.writer = undefined;
      },
    };

    function add(piece: Piece): void {
      const buffer = bufferOf(vm.vmId, vm);
      if (buffer.writer !== writer) Object.assign(buffer, { writer, protectedPieces: 0 });
      receivedBytes += spaceOf(piece);
      insert(buffer, piece, receivedBytes <= limits.firstBytes ? buffer.protectedPieces++ : buffer.pieces.length);
    }

    return writer;
  }

  return { open, keepOfEdge, ...createReader(buffers, turns) };
}

/** It has only a few spans, so it is among the last to lose any, also when the VM is gone. */
export function exampleOwnerOf({ vmId }: VmIdentity): string {
  return `examples-${vmId}`;
}

function createReader(buffers: ReadonlyMap<string, VmBuffer>, turns: Turns): Pick<GuestTraces, "read" | "search"> {
  /** Most pieces are ruled out without reading their spans. @param traceIds empty: all pieces */
  async function* piecesWith(traceIds: readonly string[], buffer: VmBuffer): AsyncGenerator<Piece> {
    const ids = traceIds.map((id) => Buffer.from(id, "hex"));
    for (const piece of [...buffer.pieces]) {
      await turns.end();
      if (ids.every((id) => !piece.bytes.includes(id)) && ids.length > 0) continue;
      yield piece;
    }
  }

  async function tracesLinkedTo(traceId: string, buffer: VmBuffer): Promise<ReadonlySet<string>> {
    const found = new Set<string>();
    const id = Buffer.from(traceId, "hex");
    for await (const piece of piecesWith([traceId], buffer)) {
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
      const candidates = [...buffers.values()].filter(({ vm }) => isInProjects(projects, vm.project));
      const found: { readonly buffer: VmBuffer; readonly traceIds: ReadonlySet<string> }[] = [];
      for (const buffer of candidates) {
        const traceIds = await tracesLinkedTo(traceId, buffer);
        if (traceIds.size > 0) found.push({ buffer, traceIds });
      }
      for (const { buffer, traceIds } of found) {
        // Each VM has the same share of the answer.
        const room = { spans: ANSWER.spans / found.length, bytes: ANSWER.bytes / found.length };
        for await (const piece of piecesWith([...traceIds], buffer)) {
          for (const head of readSpanHeads(piece.bytes).filter((each) => traceIds.has(each.traceId))) {
            if (room.spans-- <= 0 || room.bytes <= 0) {
              droppedSpans++;
              continue;
            }
            room.bytes -= head.bytes.length;
            const span = decodeSpan(head);
            const identity = { ...vmAttributes(buffer.vm), ...ownerAttributes(buffer.vm.owner) };
            spans.push({ ...span, attributes: { ...span.attributes, ...identity } });
          }
        }
      }
      return { spans, droppedSpans };
    },
    async search({ projects, vmId }, search) {
      for (const buffer of [...buffers.values()]) {
        if (!isInProjects(projects, buffer.vm.project) || (vmId !== "" && vmId !== buffer.vm.vmId)) continue;
        for await (const piece of piecesWith([], buffer)) {
          for (const { traceId, name, startTimeMs, endTimeMs, isFailed, resource } of readSpanHeads(piece.bytes)) {
            const times = timesUntil(piece.arrivalMs, startTimeMs, endTimeMs);
            const service = resource.attributes["service.name"];
            const fixed = { spans: 1, isOfApplication: true, group: "", route: "", isCheck: false };
            search.add({ ...buffer.vm, ...times, traceId, name, service, isFailed, ...fixed });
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
