/** Sends messages over the network, and only to addresses within the notifier's reach. */
import { isIP, type LookupFunction } from "node:net";
import { guardEndpoint } from "#backup/stores/endpoint-guard.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { unlessAborted, withDeadline } from "#base/waiting.ts";
import { chooseProxy, type ProxyVariables, type Target, targetOfUrl } from "#config/proxy.ts";
import { trustSystemAuthorities } from "#config/system-authorities.ts";
import { type EndpointTerms, reaches } from "#model/backup/endpoint-reach.ts";
import { formatOf } from "#model/notifier.ts";
import { connectionFailure, failure } from "./failures.ts";
import type { Message, Messenger, Receiver, SendOutcome } from "./messenger.ts";
import { requestOf } from "./requests.ts";
import { sendRequest } from "./send-request.ts";

/** Standard Webhooks recommends 15 to 30 s. */
const TIMEOUT_MS = 15_000;
const LOOKUP_TIMEOUT_MS = 3_000;
const MAIL_PORTS: Readonly<Record<string, number>> = { "smtp:": 587, "smtps:": 465 };
const TERMS: EndpointTerms = { name: "the receiver", refused: "RECEIVER_REFUSED", unavailable: "RECEIVER_UNAVAILABLE" };

export function createNetworkMessenger(clock: Clock, environment: ProxyVariables): Messenger {
  async function attempt(receiver: Receiver, message: Message, signal: AbortSignal): Promise<SendOutcome> {
    const { spec } = receiver;
    const format = formatOf(spec);
    const target = targetOf(spec.url);
    const lookup = guard(receiver, target);
    if (target.secure || format === "mail") trustSystemAuthorities();
    if (format === "mail") {
      const { sendMail } = await import("./send-mail.ts");
      return sendMail(spec, message, target, { lookup, proxy: undefined, signal });
    }
    const proxy = chooseProxy(target, environment);
    // A proxy resolves the name itself, so this node can only check what it finds.
    if (proxy !== undefined) await checkReach(receiver);
    return sendRequest(format, requestOf(format, spec, message, clock.now()), { lookup, proxy, signal }, clock.now());
  }

  async function checkReach(receiver: Receiver): Promise<void> {
    const target = targetOf(receiver.spec.url);
    const lookup = guard(receiver, target);
    if (isIP(target.host) !== 0) return;
    const resolved = new Promise((resolve) => lookup(target.host, {}, resolve));
    const error = await withDeadline(clock, LOOKUP_TIMEOUT_MS, undefined, (late) =>
      unlessAborted(resolved, late),
    ).catch(() => undefined);
    if (error instanceof BlixardError) throw error;
  }

  return {
    checkReach,
    async send(receiver, message, signal) {
      if (receiver.spec.url === "") return failure("gone", "the notifier has lost its address");
      return withDeadline(clock, TIMEOUT_MS, signal, async (deadline) => {
        try {
          return await unlessAborted(attempt(receiver, message, deadline), deadline);
        } catch (error) {
          signal.throwIfAborted();
          if (deadline.aborted)
            return failure("unavailable", `the receiver has not answered in ${TIMEOUT_MS / 1000} s`);
          return connectionFailure(error);
        }
      });
    },
  };
}

function targetOf(address: string): Target {
  const url = new URL(address);
  const mailPort = MAIL_PORTS[url.protocol];
  if (mailPort === undefined) return targetOfUrl(url);
  // Only the hosts of HTTP get their canonical form, which the guard compares.
  const { host } = targetOfUrl(`http://${url.hostname}`);
  return { host, port: Number(url.port || mailPort), secure: url.protocol === "smtps:" };
}

/** @throws BlixardError RECEIVER_REFUSED */
function guard({ spec, cluster }: Receiver, target: Target): LookupFunction {
  const reach = reaches.find((each) => each === spec.reach);
  return guardEndpoint(`http://${formatSocketAddress(target)}`, { reach, cluster }, TERMS).lookup;
}
