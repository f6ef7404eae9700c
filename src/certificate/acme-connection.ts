/** Sets up the library's HTTP client, which the whole process shares. */
import acme from "acme-client";
import * as z from "zod/mini";
import { omittable } from "#base/json.ts";

const REQUEST_TIMEOUT_MS = 30_000;
const MAXIMUM_ANSWER_BYTES = 256 * 1024;

const problemSchema = z.object({ type: z.string(), detail: omittable(z.string()) });

/** The server has answered with an error (RFC 8555, section 6.7). */
export class AcmeProblem extends Error {
  /** The last part of its URN, such as `rateLimited`. */
  readonly type: string | undefined;
  /** Undefined: the problem is part of an order or a challenge. */
  readonly httpStatus: number | undefined;

  constructor(document: unknown, httpStatus?: number) {
    const problem = problemSchema.safeParse(document).data;
    const type = problem?.type.split(":").at(-1);
    const answer = type ?? (httpStatus === undefined ? "that the order is invalid" : `with HTTP status ${httpStatus}`);
    super(`the ACME server answered ${answer}${problem?.detail ? `: ${problem.detail}` : ""}`);
    this.type = type;
    this.httpStatus = httpStatus;
  }
}

export interface AcmeConnection {
  /** The last answer has asked for this delay. */
  readonly retryAfterMs: number | undefined;
}

export function configureConnection(): AcmeConnection {
  const { defaults, interceptors } = acme.axios;
  const connection: { retryAfterMs: number | undefined } = { retryAfterMs: undefined };
  defaults.timeout = REQUEST_TIMEOUT_MS;
  defaults.maxContentLength = MAXIMUM_ANSWER_BYTES;
  // The library's own interceptors sleep through a rate limit, which can last for days. The leader stores that wait.
  interceptors.request.clear();
  interceptors.response.clear();
  interceptors.response.use((response) => {
    connection.retryAfterMs = parseRetryAfter(String(response.headers["retry-after"] ?? ""));
    const problem = response.status >= 400 ? new AcmeProblem(response.data, response.status) : undefined;
    // The library repeats a request with a bad nonce. Its other errors lose their type.
    if (problem === undefined || problem.type === "badNonce") return response;
    throw problem;
  });
  return connection;
}

function parseRetryAfter(header: string): number | undefined {
  const delayMs = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Number.isFinite(delayMs) && delayMs > 0 ? delayMs : undefined;
}
