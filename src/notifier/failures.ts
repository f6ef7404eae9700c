/** Explains why a message was not delivered. Viewers read this, so it has no part of the secret address. Pure. */
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { percentDecoded } from "#base/url-parts.ts";
import { cut, oneLine } from "./message-text.ts";
import type { FailureKind, SendOutcome } from "./messenger.ts";

const MAXIMUM_QUOTE = 200;
/** Shorter parts of an address, such as `api`, are also ordinary words. */
const SHORTEST_TOKEN = 6;

const HINTS: Readonly<Record<FailureKind, string>> = {
  unavailable: "Check that the receiver runs, and that the servers can reach it.",
  content: "Check the notifier's address and format.",
  refused: "Check the notifier's address and its credentials.",
  gone: "Give the notifier another address, or delete it.",
};

const CONNECTION_TROUBLES: Readonly<Record<string, string>> = {
  ENOTFOUND: "the receiver's name is unknown",
  EAI_AGAIN: "the receiver's name cannot be resolved",
  ECONNREFUSED: "the receiver refuses connections",
  ECONNRESET: "the receiver has closed the connection",
  ETIMEDOUT: "the receiver does not answer",
};

export function failure(kind: FailureKind, message: string, retryAfterMs?: number): SendOutcome {
  const code = kind === "unavailable" ? "RECEIVER_UNAVAILABLE" : "RECEIVER_REFUSED";
  return { kind, error: new BlixardError(code, message, { hint: HINTS[kind] }), retryAfterMs };
}

/** The messages of Node.js name the host, so only their codes are used. */
export function connectionFailure(error: unknown): SendOutcome {
  if (error instanceof BlixardError) return { kind: "refused", error };
  const code = systemCodeOf(error) ?? "unknown reason";
  if (/CERT|SIGNATURE/.test(code)) return failure("refused", `the receiver's certificate is not trusted (${code})`);
  return failure("unavailable", CONNECTION_TROUBLES[code] ?? `the connection to the receiver has failed (${code})`);
}

/** Returns what a receiver has said, without what it repeats of its address. */
export function quote(answer: string, url: URL): string {
  const tokens = [...url.pathname.split("/"), ...url.searchParams.values()];
  const parts = [url.hostname, url.username, url.password, ...tokens.filter(({ length }) => length >= SHORTEST_TOKEN)]
    .flatMap((part) => [part, percentDecoded(part) ?? part])
    .filter((part) => part !== "")
    .toSorted((left, right) => right.length - left.length);
  return cut(
    parts.reduce((text, part) => text.replaceAll(part, "…"), oneLine(answer)),
    MAXIMUM_QUOTE,
  );
}
