/** Finds the members that this node's member is connected to. */
import { readFile } from "node:fs/promises";
import { get } from "node:https";
import type { EtcdMember } from "../client/etcd-members.ts";
import type { Sample } from "./member-metrics-page.ts";
import type { PeerTlsFiles } from "./peer-listener.ts";

export const ACTIVE_PEERS = "etcd_network_active_peers";

const PROBE_TIMEOUT_MS = 1_000;

/**
 * Returns the IDs of connected members, without the own one.
 *
 * etcd counts a peer as inactive after any failed request, until the next connection is opened. If a request to a
 * peer's earlier address fails late, the peer stays inactive although all its connections work. So an inactive peer is
 * asked directly.
 * @param samples of the own member's metrics page
 * @param tls undefined: the member is alone
 */
export async function findConnectedMembers(
  others: readonly Pick<EtcdMember, "id" | "peerUrls">[],
  samples: readonly Sample[],
  tls: PeerTlsFiles | undefined,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const active = new Set(
    samples.filter(({ name, value }) => name === ACTIVE_PEERS && value > 0).map(({ labels }) => labels.get("Remote")),
  );
  const connected = await Promise.all(
    others.map(async ({ id, peerUrls: [peerUrl] }) => {
      const isConnected = active.has(id) || (peerUrl !== undefined && (await answers(peerUrl, tls, signal)));
      return isConnected ? [id] : [];
    }),
  );
  return new Set(connected.flat());
}

async function answers(peerUrl: string, tls: PeerTlsFiles | undefined, signal: AbortSignal): Promise<boolean> {
  if (tls === undefined || !peerUrl.startsWith("https:")) return false;
  const files = [tls.certificateAuthoritiesFile, tls.certificateFile, tls.keyFile];
  const read = await Promise.all(files.map((file) => readFile(file, "utf8"))).catch(() => undefined);
  if (read === undefined) return false;
  const [ca, cert, key] = read;
  const until = AbortSignal.any([signal, AbortSignal.timeout(PROBE_TIMEOUT_MS)]);
  return new Promise((resolve) => {
    get(`${peerUrl}/version`, { ca, cert, key, agent: false, signal: until }, (response) => {
      response.on("error", () => undefined).resume();
      resolve(response.statusCode === 200);
    }).on("error", () => resolve(false));
  });
}
