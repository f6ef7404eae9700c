/**
 * Decides which requests the console answers. Any page in the browser can send requests to this machine, so the address
 * alone protects nothing:
 *
 *   Host             a name of this machine: otherwise, another site's name may point here (DNS rebinding)
 *   Origin           our own pages, for everything but reading the pages themselves
 *   Authorization    the key of a session. Not a cookie: browsers send cookies to every port of a host, and another
 *                    user's program may listen there
 */
import type { IncomingMessage } from "node:http";
import { TERMINAL_PATH, TERMINAL_PROTOCOL } from "../terminal-protocol.ts";
import type { Sessions } from "./sessions.ts";

export const API_PATH = "/api";
export const SESSION_PATH = "/session";

export interface Refusal {
  readonly status: 401 | 403 | 405;
  readonly code: "unauthenticated" | "permission_denied" | "unimplemented";
  readonly message: string;
}

const OWN_HOST = /^(?:localhost|127\.0\.0\.1|\[::1\])(?::\d{1,5})?$/;

type CheckedRequest = Pick<IncomingMessage, "method" | "url" | "headers">;

/** Undefined if the request is allowed. */
export function refuseRequest({ method, url = "", headers }: CheckedRequest, sessions: Sessions): Refusal | undefined {
  const { host = "", origin } = headers;
  if (!OWN_HOST.test(host)) return wrongHost;
  const isCall = url.startsWith(`${API_PATH}/`);
  if (!isCall && url !== SESSION_PATH) return method === "GET" || method === "HEAD" ? undefined : wrongMethod;
  if (method !== "POST") return wrongMethod;
  if (origin !== `http://${host}`) return wrongOrigin;
  if (!isCall || sessions.isOpen(bearerKey(headers))) return undefined;
  return noSession;
}

/** Checks the request for a WebSocket, which browsers let any site open. */
export function refuseTerminal({ url, headers }: CheckedRequest, sessions: Sessions): Refusal | undefined {
  const { host = "", origin } = headers;
  if (!OWN_HOST.test(host)) return wrongHost;
  if (url !== TERMINAL_PATH) return wrongMethod;
  if (origin !== `http://${host}`) return wrongOrigin;
  return sessions.isOpen(terminalKey(headers)) ? undefined : noSession;
}

export function terminalKey(headers: CheckedRequest["headers"]): string {
  const [protocol, key = ""] = (headers["sec-websocket-protocol"] ?? "").split(",").map((part) => part.trim());
  return protocol === TERMINAL_PROTOCOL ? key : "";
}

/** Key of a session, or of a link. */
export function bearerKey({ authorization = "" }: CheckedRequest["headers"]): string {
  return /^Bearer (\S{1,256})$/.exec(authorization)?.[1] ?? "";
}

const wrongMethod: Refusal = { status: 405, code: "unimplemented", message: "this method is not allowed here" };
const wrongHost = forbidden("the console only answers at the address of this machine");
const wrongOrigin = forbidden("only the console's own pages may call it");
const noSession: Refusal = { status: 401, code: "unauthenticated", message: "the session has ended" };

function forbidden(message: string): Refusal {
  return { status: 403, code: "permission_denied", message };
}
