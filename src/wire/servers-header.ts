/**
 * Every response to a user who has logged in names the present servers, so that the user's list follows the cluster.
 *
 * A call for this list would cost every command a round trip, and a timer would miss commands that are rarely used.
 */
const SERVERS_HEADER = "blixard-servers";
/** It also names the keys of removed servers, until the certificate authorities are replaced. */
const REFUSED_KEYS_HEADER = "blixard-refused-keys";
const MAXIMUM_REFUSED_KEYS = 32;
/** With an external store, every node can be a server, and headers have a limit. */
const MAXIMUM_SERVERS = 16;

/** Returns `host:port` of each server, or none if the node did not send them. */
export function readServersHeader(header: Headers): readonly string[] {
  return (header.get(SERVERS_HEADER) ?? "").split(",", MAXIMUM_SERVERS).filter((server) => server !== "");
}

export function writeServersHeader(header: Headers, servers: readonly string[]): void {
  if (servers.length > 0) header.set(SERVERS_HEADER, servers.slice(0, MAXIMUM_SERVERS).join(","));
}

/** Returns the fingerprints, or none if the node did not send any. */
export function readRefusedKeysHeader(header: Headers): readonly string[] {
  return (header.get(REFUSED_KEYS_HEADER) ?? "").split(",", MAXIMUM_REFUSED_KEYS).filter((key) => key !== "");
}

export function writeRefusedKeysHeader(header: Headers, keys: readonly string[]): void {
  if (keys.length > 0) header.set(REFUSED_KEYS_HEADER, keys.slice(-MAXIMUM_REFUSED_KEYS).join(","));
}
