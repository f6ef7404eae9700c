/**
 * Sends requests that VMs made to one destination. It has its own connection, retries and spool, so nothing that a guest
 * sends can delay or displace the node's own telemetry.
 *
 * A request never mixes VMs, because a backend refuses it as a whole. VMs take turns, each with one request at a time.
 * When the queue or the spool is full, the VM that has most in it loses its oldest request.
 */
import type { DestinationRoute } from "./destination-route.ts";
import type { OtlpSignal } from "./destination.ts";
import type { EncodedRequest, RequestLimits } from "./encode/encoded-request.ts";
import { splitRequest } from "./encode/split-request.ts";
import { OwnedQueue } from "./spool/owned-queue.ts";

export interface Forwarder {
  enqueue(request: OwnedRequest): void;
  /** Resolves when everything was delivered, stored or lost. */
  flush(): Promise<void>;
}

export interface OwnedRequest extends EncodedRequest {
  readonly owner: string;
}

export interface ForwarderOptions {
  readonly signal: OtlpSignal;
  readonly sender: Pick<DestinationRoute["sender"], "deliver" | "abandon">;
  readonly requestLimits: RequestLimits;
  /** Default 16 MiB. */
  readonly maximumQueuedBytes?: number;
}

const CONCURRENT_FORWARDS = 8;
const DEFAULT_QUEUED_BYTES = 16 * 1024 * 1024;
/** A request that can be neither delivered nor stored is retried for this long. */
const RETRY_FOR_MS = 60_000;
/** A small buffer can keep the whole pool alive that it is part of. */
const LEAST_REQUEST_BYTES = 8_192;

export function createForwarder(options: ForwarderOptions): Forwarder {
  const { signal, sender, requestLimits, maximumQueuedBytes = DEFAULT_QUEUED_BYTES } = options;
  const queue = new OwnedQueue<OwnedRequest>(({ bytes }) => Math.max(bytes.length, LEAST_REQUEST_BYTES));
  /** VMs with waiting requests and none on its way. The one that has waited longest comes first. */
  const waiting = new Set<string>();
  const sending = new Map<string, Promise<void>>();

  function sendNext(): void {
    for (const owner of waiting) {
      if (sending.size >= CONCURRENT_FORWARDS) return;
      waiting.delete(owner);
      const request = queue.oldestOf(owner);
      if (request === undefined) continue;
      queue.delete(request);
      sending.set(owner, send(request));
    }
  }

  async function send(request: OwnedRequest): Promise<void> {
    const delivery = await sender.deliver(request, RETRY_FOR_MS);
    if (delivery === "unsupported") sender.abandon(request.items, "unsupported");
    sending.delete(request.owner);
    waiting.add(request.owner);
    sendNext();
  }

  return {
    enqueue(request) {
      const { owner } = request;
      for (const piece of splitRequest(signal, request, requestLimits.targetBytes)) {
        if (piece.bytes.length > requestLimits.maximumBytes) sender.abandon(piece.items, "too_large");
        else queue.add({ ...piece, owner });
      }
      if (!sending.has(owner)) waiting.add(owner);
      sendNext();
      while (queue.bytes > maximumQueuedBytes) {
        const victim = queue.victim();
        if (victim === undefined) break;
        queue.delete(victim);
        if (queue.oldestOf(victim.owner) === undefined) waiting.delete(victim.owner);
        sender.abandon(victim.items, "queue_full");
      }
    },
    async flush() {
      while (sending.size > 0) await Promise.all(sending.values());
    },
  };
}
