/** The program that each network has on each of its nodes: DNS and DHCP. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { type NameServer, startNameServer } from "../names/name-server.ts";
import { createZone, type Host, type ZoneSettings } from "../names/zone.ts";
import type { Role } from "../programs/role.ts";

export type ResponderEntry = ({ readonly kind: "settings" } & ZoneSettings) | HostEntry;
type HostEntry = { readonly id: string } & Host;

export function createResponder(clock: Clock, tasks: Tasks): Role<ResponderEntry> {
  const zone = createZone({ domain: "", range: "" });
  const counts: Record<string, number> = {};
  const count = (name: string): void => void (counts[name] = (counts[name] ?? 0) + 1);
  let server: NameServer | undefined;

  return {
    set(key, entry) {
      if (entry?.kind === "settings") zone.settings = entry;
      zone.set(key, entry?.kind === "vm" || entry?.kind === "service" ? entry : undefined);
    },
    async start() {
      server = await startNameServer({
        zone,
        clock,
        tasks,
        onDns: (result) => count(`dns.${result}`),
        onDhcp: (result) => count(`dhcp.${result}`),
      });
    },
    status: () => ({ counts, problems: [] }),
    answer: async () => server?.resolvesOutside(),
    handOver: async () => server?.close(),
  };
}
