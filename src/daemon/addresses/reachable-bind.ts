/**
 * Default address of the API on a node in a cluster: the address that the node uses to reach the cluster. At 127.0.0.1,
 * the default of a single node, other nodes could not read its guests' logs.
 */
import { createSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import type { Config } from "#config/config.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";
import { parseInvitation } from "#trust/invitation.ts";
import { readJoinAddress, readServers } from "../files/cluster-place.ts";

/** Undefined: the server is unreachable. */
export type OwnAddressTowards = (server: ServerAddress) => Promise<string | undefined>;

/** @throws BlixardError TOKEN_INVALID, DATA_DIRECTORY_CORRUPT */
export async function bindWhereClusterReaches(
  config: Config,
  invitation: string | undefined,
  ownAddressTowards: OwnAddressTowards = findOwnAddress,
): Promise<Config> {
  const { dataDir } = config.node;
  // A node that has become the only server knows no other one, but the other nodes must still reach it.
  const known = [...(await readServers(dataDir)), (await readJoinAddress(dataDir)) ?? ""].flatMap(
    (text) => parseServerAddress(text) ?? [],
  );
  const servers = known.length === 0 && invitation !== undefined ? [parseInvitation(invitation).address] : known;
  for (const server of servers) {
    const host = await ownAddressTowards(server);
    if (host !== undefined) return { ...config, node: { ...config.node, bind: { ...config.node.bind, host } } };
  }
  return config;
}

/** Connecting a datagram socket sends nothing: the kernel only chooses the route and the address. */
async function findOwnAddress({ host, port }: ServerAddress): Promise<string | undefined> {
  const found = await lookup(host).catch(() => undefined);
  if (found === undefined) return undefined;
  const socket = createSocket(found.family === 6 ? "udp6" : "udp4");
  try {
    return await new Promise((resolve) => {
      socket.once("error", () => resolve(undefined));
      socket.connect(port, found.address, () => resolve(socket.address().address));
    });
  } finally {
    socket.close();
  }
}
