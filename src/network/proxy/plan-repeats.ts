/**
 * The rules of a backend that repeat a request whose VM has gone without an answer. Pure.
 *
 * The node resets the connections to a dead machine (`router/reset-connections.ts`), so that looks like any other closed
 * connection. A timeout or a status is never repeated: that would multiply the load of a service that is too slow.
 *
 * HAProxy's record names only the last VM of a request. So a variable collects all that have accepted it, and a version
 * that crashes still counts against its release.
 */
import { onlyIf } from "../haproxy/quote.ts";

/** HTTP calls these methods safe. PUT and DELETE are idempotent, but a late first attempt could undo a later request. */
export const IS_SAFE = "{ method GET HEAD OPTIONS }";
/** The names of the servers that have accepted the request. The newest comes first, and a plus separates them. */
export const ATTEMPTS = "txn.attempts";
/** The status of an interim answer, such as 103, that an earlier attempt has sent. It is negative if there was none. */
export const EARLIER_STATUS = "txn.earlier_status";
/**
 * After an interim answer, these versions have lost their copy of the request, so a repeat fails without a fault of its VM.
 * HAProxy's changelog calls the fix "http-ana: Don't release too early the L7 buffer".
 */
const LOSES_REQUESTS =
  "version_before(2.6.21) || version_atleast(2.7) && version_before(2.8.13) || version_atleast(2.9) && version_before(3.0.7)";

/** HAProxy evaluates rules for `tcp-response` each time that a server has accepted the connection. */
export function planRepeats(): readonly string[] {
  const isRepeated = `{ var(${ATTEMPTS}) -m found }`;
  return [
    "retry-on conn-failure empty-response junk-response",
    // HAProxy 2.6 would keep a buffer for as long as a WebSocket lasts.
    `http-request disable-l7-retry if !${IS_SAFE} || { req.fhdr(upgrade) -m found }`,
    ...onlyIf(LOSES_REQUESTS, [`tcp-response content set-var-fmt(${EARLIER_STATUS}) %ST if ${isRepeated}`]),
    `tcp-response content lua.watch_repeat if ${isRepeated}`,
    `tcp-response content set-var(${ATTEMPTS}) srv_name unless ${isRepeated}`,
  ];
}
