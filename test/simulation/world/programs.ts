/** Good and bad versions of a service. A guest runs the program that its command line names, such as `program=crashes`. */
import type { RecentRequests } from "#model/network/traffic.ts";
import type { SimulatedGuest, SimulatedHost } from "#runtime/simulated/simulated-host.ts";

export const badPrograms = ["fails-check", "crashes", "hangs", "fails-requests"] as const;
export type Program = "good" | "finishes" | (typeof badPrograms)[number];

/** A program crashes or hangs after this time. */
export const LIFE_MS = 10_000;

/** Each guest has been ready for this long. */
export const agesMs = new WeakMap<SimulatedGuest, number>();
/** These guests fail their checks, whatever their program. */
export const ailingGuests = new WeakSet<SimulatedGuest>();
/** The proxy of each of these machines has a request in progress, to every member that asks. */
export const busyProxies = new WeakSet<SimulatedHost>();
/** Another program on each of these machines has this port. */
export const takenPorts = new WeakMap<SimulatedHost, number>();
/** The proxy of each of these machines has counted these. */
export const proxiedRequests = new WeakMap<SimulatedHost, readonly RecentRequests[]>();

export function programOf(commandLine: string | undefined): Program | undefined {
  return /^program=(\S+)/.exec(commandLine ?? "")?.[1] as Program | undefined;
}

/** Returns why the guest fails its checks. Empty: it passes them. */
export function problemOf(guest: SimulatedGuest | undefined): string {
  if (guest === undefined) return "";
  const program = programOf(guest.request.spec.commandLine);
  if (program === "fails-check" || ailingGuests.has(guest)) return "status 503";
  return program === "hangs" && (agesMs.get(guest) ?? 0) >= LIFE_MS ? "no answer" : "";
}
