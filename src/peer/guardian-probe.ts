/** Asks whether the guardian of another node on this machine lives. It holds a UDP port, so the kernel knows. */
import { createSocket } from "node:dgram";
import { isIPv6 } from "node:net";
import type { Clock } from "#base/clock.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import { NOT_NEEDED, pause } from "#base/waiting.ts";
import { witnessPortOf } from "#model/cluster/guest-lease.ts";
import { probeTiming } from "#model/cluster/judge-silence.ts";

/** On loopback, the kernel always refuses a packet to a port that nobody holds. A guardian ignores it. */
export async function hasGuardianOnLoopback(clock: Clock, apiAddress: string): Promise<boolean> {
  const api = parseServerAddress(apiAddress);
  if (api === undefined) return false;
  const refused = new AbortController();
  await using socket = createSocket(isIPv6(api.host) ? "udp6" : "udp4").unref();
  socket.on("error", () => refused.abort(NOT_NEEDED));
  socket.once("connect", () => socket.send("there?"));
  socket.connect(witnessPortOf(api.port), api.host);
  return await pause(clock, probeTiming.firstProbeMs, refused.signal);
}
