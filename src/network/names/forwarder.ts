/**
 * The program that looks up names for all guests of a node that have egress, as the host would. It has no cache, so one
 * guest cannot change or see what another one gets.
 *
 *   query ─► /etc/hosts ─► a name without a dot: with each search domain ─► the name servers, in their order
 */
import type { Clock } from "#base/clock.ts";
import { createShares } from "#base/shares.ts";
import type { Tasks } from "#base/tasks.ts";
import type { Role } from "../programs/role.ts";
import {
  asForwarded,
  type DnsQuery,
  isFinalAnswer,
  isTruncated,
  readAddresses,
  readDnsQuery,
  recordTypes,
  responseCodeOf,
  responseCodes,
  writeDnsAnswer,
  writeDnsQuery,
} from "./dns-message.ts";
import { askWithinTime, type Exchange, exchangeOverTcp, serveDns } from "./dns-transport.ts";
import { createFailover } from "./failover.ts";
import type { HostResolver } from "./host-resolver.ts";

/** The key of a host is its name. */
export type ForwarderEntry =
  | ({ readonly kind: "settings" } & HostResolver)
  | { readonly kind: "host"; readonly addresses: readonly string[] };

const descriptors = { tcp: 4, udp: 5 };
/** A client is one VM with its own egress, or one private network. */
const QUERIES_PER_CLIENT = 512;
const CONNECTIONS_PER_CLIENT = 128;
/** An open query uses a port of the host for each name server that it has asked. */
const MAXIMUM_QUERIES = 8_192;
const MAXIMUM_CONNECTIONS = 4_096;
/** So many fit into 512 bytes with any name. */
const MAXIMUM_ADDRESSES = 15;

export function createForwarder(clock: Clock, tasks: Tasks): Role<ForwarderEntry> {
  const hosts = new Map<string, readonly string[]>();
  const queries = createShares(MAXIMUM_QUERIES, QUERIES_PER_CLIENT);
  const counts = { dropped: 0 };
  const drop = (): undefined => void counts.dropped++;
  let settings: HostResolver = { nameServers: [], searchDomains: [] };
  const ask = createFailover(clock, () => settings.nameServers);
  let close: (() => void) | undefined;

  /** A guest has the search domains of the time and the node of its start. These are the present ones. */
  async function search(query: DnsQuery, exchange: Exchange, signal: AbortSignal): Promise<Buffer | undefined> {
    let hasFailed = false;
    for (const name of [...settings.searchDomains.map((domain) => `${query.name}.${domain}`), query.name]) {
      const message = writeDnsQuery({ name, type: recordTypes.address });
      const first = await ask(message, exchange, signal);
      const answer = first !== undefined && isTruncated(first) ? await ask(message, exchangeOverTcp, signal) : first;
      if (answer === undefined) return undefined;
      // Many servers fail for every name without a dot, so that does not count.
      hasFailed ||= !isFinalAnswer(answer) && name !== query.name;
      const addresses = responseCodeOf(answer) === responseCodes.noError ? readAddresses(answer) : [];
      if (addresses.length > 0) return writeAddresses(query, addresses);
    }
    return writeDnsAnswer(query, hasFailed ? responseCodes.serverFailure : responseCodes.noSuchName);
  }

  async function answerDns(message: Buffer, client: string, exchange: Exchange): Promise<Buffer | undefined> {
    const query = readDnsQuery(message);
    using share = queries.take(client);
    if (query === undefined || share === undefined) return drop();
    const wantsAddress = query.type === recordTypes.address || query.type === recordTypes.ipv6Address;
    const listed = hosts.get(query.name);
    if (wantsAddress && listed !== undefined) return writeAddresses(query, listed);
    const answer = await askWithinTime(clock, async (signal) => {
      if (wantsAddress && /^[\w-]+$/.test(query.name)) return search(query, exchange, signal);
      const forwarded = await ask(message, exchange, signal);
      return forwarded && asForwarded(forwarded);
    });
    return answer ?? writeDnsAnswer(query, responseCodes.serverFailure);
  }

  return {
    set(key, entry) {
      if (entry === undefined) hosts.delete(key);
      else if (entry.kind === "host") hosts.set(key, entry.addresses);
      else settings = entry;
    },
    async start() {
      close = await serveDns({
        tasks,
        answer: answerDns,
        connections: createShares(MAXIMUM_CONNECTIONS, CONNECTIONS_PER_CLIENT),
        onLimited: drop,
        at: descriptors,
      });
    },
    status: () => ({ counts, problems: [] }),
    handOver: async () => close?.(),
  };
}

/** Guests have no IPv6, so a question for such an address gets an empty answer. */
function writeAddresses(query: DnsQuery, addresses: readonly string[]): Buffer {
  const shown = query.type === recordTypes.address ? addresses.slice(0, MAXIMUM_ADDRESSES) : [];
  return writeDnsAnswer(
    query,
    responseCodes.noError,
    ...shown.map((address) => ({ kind: "address", address }) as const),
  );
}
