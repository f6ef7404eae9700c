/** The program that each network has on each of its nodes: DNS, DHCP and health checks. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { gatewayOf } from "#model/address-range.ts";
import { createHealthChecks, type WantedCheck } from "../checks/health-checks.ts";
import { probePort, runCheck } from "../checks/probes.ts";
import { type NameServer, startNameServer } from "../names/name-server.ts";
import { createZone, type Host, type ZoneSettings } from "../names/zone.ts";
import type { Role } from "../programs/role.ts";

export type ResponderEntry = ({ readonly kind: "settings" } & ZoneSettings) | HostEntry | CheckEntry;
type HostEntry = { readonly id: string } & Host;
export type CheckEntry = { readonly kind: "check"; readonly vmId: string; readonly serviceId: string } & WantedCheck;

export function createResponder(clock: Clock, tasks: Tasks): Role<ResponderEntry> {
  const zone = createZone({ domain: "", range: "" });
  const counts: Record<string, number> = {};
  const count = (name: string): void => void (counts[name] = (counts[name] ?? 0) + 1);
  const started = Promise.withResolvers<void>();
  // Rules never apply to the gateway's address.
  const targetOf = ({ address, port }: { address: string; port: number }) => ({
    address,
    port,
    source: gatewayOf(zone.settings.range),
  });
  const checks = createHealthChecks({
    clock,
    tasks,
    async run(wanted) {
      await started.promise;
      const failure = await runCheck(targetOf(wanted), wanted.check);
      count(failure === undefined ? "check.passed" : "check.failed");
      return failure;
    },
  });
  let server: NameServer | undefined;

  return {
    set(key, entry) {
      if (entry?.kind === "settings") zone.settings = entry;
      zone.set(key, entry?.kind === "vm" || entry?.kind === "service" ? entry : undefined);
      checks.set(key, entry?.kind === "check" ? entry : undefined);
    },
    async start() {
      server = await startNameServer({
        zone,
        clock,
        tasks,
        onDns: (result) => count(`dns.${result}`),
        onDhcp: (result) => count(`dhcp.${result}`),
      });
      started.resolve();
    },
    status: () => ({ counts, problems: [] }),
    async answer(question, signal) {
      if (question.kind === "probe") return probePort(targetOf(question));
      if (question.kind === "reach") return server?.resolvesOutside();
      return question.kind === "checks" ? checks.verdictsAfter(question.revision, signal) : undefined;
    },
    handOver: async () => server?.close(),
  };
}
