/** Listener of this node's consensus member for others, and its certificates. */
import { lookup } from "node:dns/promises";
import type { Config } from "#config/config.ts";
import type { PeerListener } from "#store/etcd/member/peer-listener.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import { advertisedHostOf, type MachineAddresses } from "./advertised-address.ts";

/** Undefined if the port changes with every start, because other members could not find it. */
export function peerBindOf({ node, store }: Pick<Config, "node" | "store">): Config["node"]["bind"] | undefined {
  if (store.endpoints !== undefined) return undefined;
  const bind = store.peerBind ?? { ...node.bind, port: node.bind.port === 0 ? 0 : node.bind.port + 1 };
  return bind.port === 0 || bind.port > 65_535 ? undefined : bind;
}

export async function planPeerListener(
  { node, store }: Pick<Config, "node" | "store">,
  machine: MachineAddresses,
): Promise<PeerListener | undefined> {
  const bind = peerBindOf({ node, store });
  if (bind === undefined) return undefined;
  const { host, port } = bind;
  const { identityFile, authoritiesFile } = ownTrustFiles(node.dataDir, "peer");
  // etcd can only listen on IP addresses. The API's listener reports a name that does not resolve.
  const listening = await lookup(host).catch(() => undefined);
  if (listening === undefined) return undefined;
  return {
    host: listening.address,
    port,
    // A name would not work: members check the address that they connect to, and certificates contain only IP
    // addresses.
    advertisedHost: advertisedHostOf(undefined, listening.address, machine),
    tls: { certificateAuthoritiesFile: authoritiesFile, certificateFile: identityFile, keyFile: identityFile },
  };
}
