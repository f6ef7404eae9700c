/** Keeps the connections of an S3 client or a notifier within its reach. Neither follows a redirect to another endpoint. */
import { lookup } from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { type EndpointBounds, type EndpointTerms, refuseEndpoint } from "#model/backup/endpoint-reach.ts";

/**
 * Returns options for the client's agent. They check a name for each connection, because its addresses can change.
 * @throws BlixardError with a code of the terms
 */
export function guardEndpoint(
  endpoint: string,
  bounds: EndpointBounds,
  terms?: EndpointTerms,
): { readonly lookup: LookupFunction } {
  const url = new URL(endpoint);
  const host = url.hostname.replace(/^\[(.*)\]$/, "$1");
  const port = Number(url.port || (url.protocol === "https:" ? 443 : 80));
  const refusal = isIP(host) === 0 ? undefined : refuseEndpoint(bounds, host, port, terms);
  if (refusal !== undefined) throw refusal;
  return {
    lookup(name, options, callback) {
      // A virtual-hosted bucket has a name below the endpoint's. Any other name is that of the node's own proxy.
      if (name !== host && !name.endsWith(`.${host}`)) return lookup(name, options, callback);
      lookup(name, { ...options, all: true, order: "ipv4first" }, (error, found) => {
        if (error !== null) return callback(error, []);
        const refusals = found.map(({ address }) => refuseEndpoint(bounds, address, port, terms));
        const allowed = found.filter((_, index) => refusals[index] === undefined);
        if (allowed[0] === undefined) callback(refusals[0] ?? null, []);
        else if (options.all === true) callback(null, allowed);
        else callback(null, allowed[0].address, allowed[0].family);
      });
    },
  };
}
