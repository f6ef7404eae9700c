/** Listener of this node's consensus member for others, and its certificates. */
import { lookup } from "node:dns/promises";
import { join } from "node:path";
import type { Config } from "#config/config.ts";
import type { PeerListener } from "#store/etcd/member/peer-listener.ts";
import { trustFilesIn } from "#trust/trust-material.ts";
import { advertisedHostOf, type MachineAddresses } from "./advertised-address.ts";

/** Undefined if the port changes with every start, because other members could not find it. */
export async function planPeerListener(
  { node, store }: Pick<Config, "node" | "store">,
  machine: MachineAddresses,
): Promise<PeerListener | undefined> {
  if (store.endpoints !== undefined) return undefined;
  const { host, port } = store.peerBind ?? { ...node.bind, port: node.bind.port === 0 ? 0 : node.bind.port + 1 };
  if (port === 0 || port > 65_535) return undefined;
  const { identityFile, authoritiesFile } = trustFilesIn(join(node.dataDir, "trust"), "peer");
  // etcd can only listen on IP addresses. The API's listener reports a name that does not resolve.
  const listening = await lookup(host).catch(() => undefined);
  if (listening === undefined) return undefined;
  return {
    host: listening.address,
    port,
    // Not by name: members check the address that they connect to, and certificates contain only IP addresses.
    advertisedHost: advertisedHostOf(undefined, listening.address, machine),
    tls: { certificateAuthoritiesFile: authoritiesFile, certificateFile: identityFile, keyFile: identityFile },
  };
}
