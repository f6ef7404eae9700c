/** Sends one HTTP request, and judges its answer. It follows no redirect, which could lead outside the reach. */
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import type { LookupFunction } from "node:net";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import type { Proxy } from "#config/proxy.ts";
import { failure, quote } from "./failures.ts";
import type { FailureKind, SendOutcome } from "./messenger.ts";
import type { HttpFormat, HttpRequest } from "./requests.ts";

export interface Connection {
  readonly lookup: LookupFunction;
  readonly proxy: Proxy | undefined;
  readonly signal: AbortSignal;
}

const MAXIMUM_ANSWER_BYTES = 4_096;
const KINDS_OF_STATUSES: Readonly<Record<number, FailureKind>> = {
  400: "content",
  408: "unavailable",
  410: "gone",
  413: "content",
  422: "content",
  429: "unavailable",
};

/** Telegram, Discord and ntfy each have some of these fields. */
const errorSchema = z.partial(
  z.object({
    description: z.string(),
    message: z.string(),
    error: z.string(),
    retry_after: z.number(),
    parameters: z.partial(z.object({ retry_after: z.number() })),
  }),
);

/** @throws errors of the connection */
export async function sendRequest(
  format: HttpFormat,
  { url, headers, body }: HttpRequest,
  { lookup, proxy, signal }: Connection,
  nowMs: number,
): Promise<SendOutcome> {
  const client = url.protocol === "https:" ? https : http;
  const proxyUrl = proxy?.url.reveal();
  const agent = new client.Agent({ lookup, proxyEnv: { HTTP_PROXY: proxyUrl, HTTPS_PROXY: proxyUrl } });
  const options = { method: body === undefined ? "GET" : "POST", headers: { ...headers, "user-agent": "Blixard" } };
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      client
        .request(url, { ...options, agent, signal }, resolve)
        .on("error", reject)
        .end(body);
    });
    const { statusCode = 0 } = response;
    if (statusCode >= 200 && statusCode < 300) return { kind: "sent" };
    const answer = await readStart(response).catch(() => "");
    const fields = matchJson(errorSchema, answer) ?? {};
    // Slack answers with one word. Whole pages of other servers help nobody.
    const said = fields.description ?? fields.message ?? fields.error ?? /^\w+$/.exec(answer.trim())?.[0];
    const seconds = fields.retry_after ?? fields.parameters?.retry_after;
    return failure(
      kindOf(format, statusCode),
      `the receiver has answered with status ${statusCode}${said ? ` (${quote(said, url)})` : ""}`,
      seconds === undefined ? retryAfterMs(response.headers["retry-after"], nowMs) : seconds * 1000,
    );
  } finally {
    agent.destroy();
  }
}

function kindOf(format: HttpFormat, status: number): FailureKind {
  // Discord blocks clients that keep calling a deleted webhook.
  if (format === "discord" && status === 404) return "gone";
  return KINDS_OF_STATUSES[status] ?? (status >= 500 ? "unavailable" : "refused");
}

async function readStart(response: IncomingMessage): Promise<string> {
  const buffer = new LimitedBuffer(MAXIMUM_ANSWER_BYTES);
  for await (const chunk of response as AsyncIterable<Buffer>) {
    buffer.add(chunk);
    if (buffer.isTruncated) break;
  }
  return buffer.bytes.toString();
}

/** The header has seconds or a date. */
function retryAfterMs(header: string | undefined, nowMs: number): number | undefined {
  if (header === undefined) return undefined;
  const delayMs = /^[\d.]+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - nowMs;
  return delayMs > 0 ? delayMs : undefined;
}
