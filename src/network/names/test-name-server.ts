/** Finds out whether a name server works. */
import { Resolver } from "node:dns/promises";

/** `answers` includes that the name does not exist. `refuses` includes that the server has failed. */
const REACTIONS = ["answers", "refuses", "silent"] as const;
type Reaction = (typeof REACTIONS)[number];

/**
 * Asks for the name servers of the root and of the search domains, because some servers know only those of their site.
 * Returns the best reaction, within about 3 s.
 * @param server an address, perhaps with a port
 */
export async function testNameServer(server: string, searchDomains: readonly string[]): Promise<Reaction> {
  const asking = [".", ...searchDomains].map((domain) => ask(server, domain));
  const ended = Promise.all(asking).then((all) => REACTIONS.find((one) => all.includes(one)) ?? "silent");
  return Promise.race(asking.map(async (one) => ((await one) === "answers" ? "answers" : ended)));
}

function ask(server: string, domain: string): Promise<Reaction> {
  const resolver = new Resolver({ timeout: 1_500, maxTimeout: 1_500, tries: 2 });
  resolver.setServers([server]);
  return resolver.resolveNs(domain).then(
    () => "answers",
    ({ code }: NodeJS.ErrnoException) => {
      if (code === "ENOTFOUND" || code === "ENODATA") return "answers";
      return code === "ETIMEOUT" || code === "ECONNREFUSED" ? "silent" : "refuses";
    },
  );
}
