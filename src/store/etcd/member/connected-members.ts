/** Finds the members that this node's member is connected to. */
import { readFile } from "node:fs/promises";
import { get } from "node:https";
import type { EtcdMaintenance } from "../client/etcd-maintenance.ts";
import type { EtcdMember, EtcdMembers } from "../client/etcd-members.ts";
import { parseMetricsPage, readMetricsPage, type Sample } from "./member-metrics-page.ts";
import type { PeerTlsFiles } from "./peer-listener.ts";

export interface MemberAccess {
  readonly maintenance: EtcdMaintenance;
  readonly members: EtcdMembers;
  /** Client socket of the member. */
  readonly socketPath: string;
  /** The certificates for calls to other members. Undefined: the member stays alone. */
  readonly peerTls: PeerTlsFiles | undefined;
}

const ACTIVE_PEERS = "etcd_network_active_peers";

const PROBE_TIMEOUT_MS = 1_000;

/** @param sampleNames further samples to read from the member's metrics page */
export async function inspectMember(
  { maintenance, members, socketPath, peerTls }: MemberAccess,
  { signal, agreed }: { readonly signal: AbortSignal; readonly agreed: boolean },
  sampleNames?: ReadonlySet<string>,
) {
  const [known, status, page] = await Promise.all([
    members.list({ signal, agreed }),
    maintenance.status(signal),
    readMetricsPage(socketPath, signal),
  ]);
  const samples = parseMetricsPage(page, (name) => name === ACTIVE_PEERS || sampleNames?.has(name) === true);
  const others = known.filter(({ id }) => id !== status.memberId);
  return { known, status, samples, connected: await findConnectedMembers(others, samples, peerTls, signal) };
}

/**
 * etcd counts a peer as inactive after any failed request, until the next connection is opened. If a request to a
 * peer's earlier address fails late, the peer stays inactive although all its connections work. So an inactive peer is
 * asked directly.
 */
export async function findConnectedMembers(
  others: readonly Pick<EtcdMember, "id" | "peerUrls">[],
  samples: readonly Sample[],
  peerTls: PeerTlsFiles | undefined,
  signal: AbortSignal,
): Promise<ReadonlySet<string>> {
  const active = new Set(
    samples.filter(({ name, value }) => name === ACTIVE_PEERS && value > 0).map(({ labels }) => labels.get("Remote")),
  );
  const connected = await Promise.all(
    others.map(async ({ id, peerUrls: [peerUrl] }) => {
      const isConnected = active.has(id) || (peerUrl !== undefined && (await answers(peerUrl, peerTls, signal)));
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
