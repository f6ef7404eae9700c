/**
 * With the default of HTTP/2, a caller sends 64 KiB and then waits for the node: 1.3 MB/s at a distance of 50 ms. The
 * node must buffer a whole window for each call, so only connections of known callers that use guests get more.
 */
import type { Http2Session } from "node:http2";
import type { HttpRequest } from "../transport/http-front.ts";
import type { Call } from "./call.ts";

const WINDOW_BYTES = 2 ** 20;
const widened = new WeakSet<Http2Session>();

export function widenWindow({ method, refusal, caller }: Call, request: HttpRequest): void {
  const isForGuest = method?.parent.name.endsWith("GuestService") === true;
  if (!isForGuest || refusal !== undefined || caller.principal.kind === "anonymous") return;
  const session = "stream" in request ? request.stream.session : undefined;
  if (session === undefined || session.destroyed || widened.has(session)) return;
  widened.add(session);
  session.settings({ initialWindowSize: WINDOW_BYTES });
  session.setLocalWindowSize(4 * WINDOW_BYTES);
}
