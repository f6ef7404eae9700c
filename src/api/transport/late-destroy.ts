/**
 * Destroys HTTP/2 streams and sessions in a later turn of the event loop.
 *
 * Node.js runs listeners and promises while its HTTP/2 library is in the middle of its work. A stream or a session that is
 * destroyed then can abort the whole process. This was seen with Node.js 26.10.0 and 26.15.1.
 *
 * Remove this workaround only when a newer release is known to be right.
 */
import { ServerResponse } from "node:http";
import type { Http2ServerResponse, Http2Session } from "node:http2";

/** Ends a call without a complete response. */
export function destroyResponse(response: ServerResponse | Http2ServerResponse): void {
  if (response instanceof ServerResponse) response.destroy();
  else setImmediate(() => response.stream.destroy());
}

/** Replaces the session's method, so that no caller has to know the rule. */
export function delayDestroy(session: Http2Session): void {
  const destroy = session.destroy.bind(session);
  session.destroy = (error, code) => void setImmediate(destroy, error, code);
}
