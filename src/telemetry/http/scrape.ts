/**
 * Answers one scrape: negotiates the format, renders the page in slices and sends it as fast as the scraper reads,
 * within a deadline. The number of concurrent scrapes is limited, in total and per client; further ones get a 503.
 *
 *   place ──→ chunk ──→ chunk … ──→ end
 *     └ none: 503       cut: deadline · stalled and needed by another · went away
 */
import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline, Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { constants, createGzip } from "node:zlib";
import { telemetryScrapeDuration, telemetryScrapeRejected, telemetryScrapeSize } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import {
  type ContentCoding,
  negotiateCoding,
  type NegotiatedFormat,
  negotiateFormat,
} from "../exposition/negotiation.ts";
import type { PageOptions } from "../exposition/page-family.ts";
import { renderPage } from "../exposition/page.ts";
import type { MetricsSource } from "../metrics/snapshot.ts";
import type { Metrics } from "../port.ts";
import { createScrapeSlots, type ScrapeSlot } from "./scrape-slots.ts";

export interface ScrapeOptions extends Pick<PageOptions, "resource" | "scopeLabels" | "created"> {
  readonly source: Pick<MetricsSource, "families">;
  /** Records the metrics about scrapes. */
  readonly metrics: Metrics;
  readonly clock: Clock;
}

export interface ScrapeLimits {
  /** Maximum number of concurrent scrapes. */
  readonly maximumScrapes: number;
  readonly maximumScrapesPerClient: number;
  /** Maximum time for a whole scrape. The scraper's own timeout applies if it is shorter. */
  readonly scrapeTimeoutMs: number;
  /** A scraper that has read nothing for this long can lose its slot to another one. */
  readonly stallMs: number;
}

export interface Scraper {
  /** Resolves when the response was sent or aborted. */
  answer(request: IncomingMessage, response: ServerResponse): Promise<void>;
}

type RejectionReason = "auth" | "busy" | "timeout" | "aborted" | "stalled";

/** Approximate maximum time without a pause for other work. */
const SLICE_MS = 2;
const RETRY_AFTER_SECONDS = "1";
const STREAM_BUFFER_BYTES = 262_144;

export function createScraper(options: ScrapeOptions & ScrapeLimits): Scraper {
  const { metrics, clock } = options;
  const slots = createScrapeSlots({
    maximum: options.maximumScrapes,
    maximumPerClient: options.maximumScrapesPerClient,
    stallMs: options.stallMs,
    monotonicMs: () => clock.monotonicMs(),
  });

  /** `count` receives the size of each chunk before compression. */
  function render(
    { format, escaping }: NegotiatedFormat,
    coding: ContentCoding,
    count: (bytes: number) => void,
  ): AsyncIterable<Buffer> {
    const { resource, scopeLabels, created } = options;
    const page = renderPage(options.source.families(), { format, escaping, resource, scopeLabels, created });
    const slices = inSlices(page, clock, count);
    return coding === "gzip" ? compressed(slices) : slices;
  }

  async function send(request: IncomingMessage, response: ServerResponse, slot: ScrapeSlot, cut: AbortController) {
    const startedMs = clock.monotonicMs();
    const format = negotiateFormat(request.headers.accept);
    const coding = negotiateCoding(request.headers["accept-encoding"]);
    response.setHeader("Content-Type", format.contentType);
    response.setHeader("Vary", "Accept, Accept-Encoding");
    if (coding === "gzip") response.setHeader("Content-Encoding", coding);
    if (request.method === "HEAD") {
      response.end();
      return;
    }
    const giveUp = (reason: RejectionReason): void => cut.abort(reason);
    const timer = setTimeout(() => giveUp("timeout"), deadlineMs(request, options.scrapeTimeoutMs));
    response.once("close", () => giveUp("aborted"));
    let pageBytes = 0;
    try {
      await transfer(
        render(format, coding, (bytes) => (pageBytes += bytes)),
        response,
        slot,
        cut.signal,
      );
    } catch (error) {
      // The scraper disconnected or was too slow; only the metrics record it.
      countRejected(metrics, cut.signal.aborted ? (cut.signal.reason as RejectionReason) : "aborted");
      response.destroy(error instanceof Error ? error : undefined);
      return;
    } finally {
      clearTimeout(timer);
    }
    const attributes = { "blixard.telemetry.format": format.format } as const;
    metrics.bind(telemetryScrapeDuration, attributes).record((clock.monotonicMs() - startedMs) / 1000);
    metrics.bind(telemetryScrapeSize, attributes).record(pageBytes);
  }

  return {
    async answer(request, response) {
      const cut = new AbortController();
      using slot = slots.acquire(clientOf(request), () => cut.abort("stalled" satisfies RejectionReason));
      if (slot === undefined) {
        countRejected(metrics, "busy");
        response.writeHead(503, { "Content-Type": "text/plain; charset=utf-8", "Retry-After": RETRY_AFTER_SECONDS });
        response.end(request.method === "HEAD" ? undefined : "too many scrapes at the same time\n");
        return;
      }
      await send(request, response, slot, cut);
    },
  };
}

export function countRejected(metrics: Metrics, reason: RejectionReason): void {
  metrics.bind(telemetryScrapeRejected, { "blixard.telemetry.rejection_reason": reason }).add(1);
}

/** Writes all chunks and waits until the last byte was sent. @throws if `signal` is aborted or the connection breaks */
async function transfer(
  chunks: AsyncIterable<Buffer>,
  response: ServerResponse,
  slot: ScrapeSlot,
  signal: AbortSignal,
): Promise<void> {
  const wait = async (event: string): Promise<void> => {
    slot.blocked();
    await once(response, event, { signal });
    slot.resumed();
  };
  for await (const chunk of chunks) {
    signal.throwIfAborted();
    if (!response.write(chunk)) await wait("drain");
  }
  signal.throwIfAborted();
  response.end();
  if (!response.writableFinished) await wait("finish");
}

/** Prometheus sends its timeout in a header. */
function deadlineMs(request: IncomingMessage, limitMs: number): number {
  const seconds = Number(request.headers["x-prometheus-scrape-timeout-seconds"]);
  return seconds > 0 ? Math.min(limitMs, seconds * 1000) : limitMs;
}

/** Address of the client. IPv4 and its IPv6 form count as the same. */
function clientOf(request: IncomingMessage): string {
  return request.socket.remoteAddress?.replace(/^::ffff:/, "") ?? "";
}

async function* inSlices(
  chunks: Iterable<Buffer>,
  clock: Clock,
  count: (bytes: number) => void,
): AsyncGenerator<Buffer, void, void> {
  let sliceStartMs = clock.monotonicMs();
  for (const chunk of chunks) {
    count(chunk.length);
    if (chunk.length > 0) yield chunk;
    if (clock.monotonicMs() - sliceStartMs < SLICE_MS) continue;
    await nextTurn();
    sliceStartMs = clock.monotonicMs();
  }
}

function compressed(chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  const gzip = createGzip({ level: constants.Z_BEST_SPEED });
  // An error also ends gzip's iteration.
  pipeline(Readable.from(chunks, { objectMode: false, highWaterMark: STREAM_BUFFER_BYTES }), gzip, () => {});
  return gzip;
}
