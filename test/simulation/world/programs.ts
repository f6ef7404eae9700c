/** Good and bad versions of a service. A guest runs the program that its command line names, such as `program=crashes`. */
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { SimulatedCluster } from "./cluster.ts";

export const badPrograms = ["fails-check", "crashes", "hangs", "fails-requests"] as const;
export type Program = "good" | (typeof badPrograms)[number];

const STEP_MS = 1000;
const REQUESTS_PER_STEP = 10;
/** A program crashes or hangs after this time. */
const LIFE_MS = 10_000;

const agesMs = new WeakMap<SimulatedGuest, number>();
/** These guests fail their checks, whatever their program. */
export const ailingGuests = new WeakSet<SimulatedGuest>();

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

/** From now on, programs get requests, and nodes repeat their checks. */
export function runPrograms({ scheduler, machines }: SimulatedCluster): void {
  scheduler.after(0, function step(): void {
    for (const { host, daemon } of machines) {
      for (const guest of host.guests.values().toArray()) {
        const program = programOf(guest.request.spec.commandLine);
        if (program === undefined || guest.state !== "ready") continue;
        const ageMs = (agesMs.get(guest) ?? 0) + STEP_MS;
        agesMs.set(guest, ageMs);
        const failures = program === "fails-requests" ? REQUESTS_PER_STEP / 5 : 0;
        if (problemOf(guest) === "")
          daemon?.memberCounts.counterOf(guest.vmId, "edge").add(REQUESTS_PER_STEP, failures, 5);
        if (program === "crashes" && ageMs >= LIFE_MS) guest.end("program_failed");
      }
      daemon?.repeatChecks();
    }
    scheduler.after(STEP_MS, step);
  });
}
