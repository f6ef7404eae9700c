/**
 * Command line of a supervised member, depending on its minor version. Pure.
 *
 * Clients always use a Unix socket. Peers also use one while the member is alone, so that no TCP port is open. In a
 * larger cluster, peers use mutual TLS. Sockets are created in the working directory under the "host names" below,
 * because etcd refuses absolute paths.
 */
import { formatSocketAddress } from "#base/url-parts.ts";
import type { PeerMember } from "#model/cluster/consensus.ts";
import { electionTimers } from "#model/cluster/lease-timing.ts";
import type { EtcdVersion } from "#model/cluster/etcd-version.ts";
import { MAXIMUM_OPERATIONS } from "../../kv/key-value-limits.ts";
import { type PeerListener, peerUrlOf } from "./peer-listener.ts";

export const CLIENT_SOCKET_NAME = "localhost:2379";
const PEER_SOCKET_NAME = "localhost:2380";
/** So many log entries stay in memory. Older versions keep 100,000. */
export const ENTRIES_PER_SNAPSHOT = 10_000;

export interface EtcdArgumentsOptions {
  readonly version: EtcdVersion;
  readonly memberName: string;
  readonly dataDir: string;
  readonly quotaBytes: number;
  /** Undefined: the member is alone, and nobody can join it. */
  readonly peers?: PeerListener | undefined;
  /**
   * All members of the cluster that it joins, including itself. Undefined: it starts a new cluster, or has data
   * already.
   */
  readonly joins?: readonly PeerMember[] | undefined;
  /** Makes it the only member of its cluster. Data that only the others had is lost. */
  readonly forceNewCluster?: boolean | undefined;
}

export function planEtcdArguments(options: EtcdArgumentsOptions): string[] {
  const { version, memberName, dataDir, quotaBytes } = options;
  const clientUrl = `unix://${CLIENT_SOCKET_NAME}`;
  const socketUrl = `unix://${PEER_SOCKET_NAME}`;
  const { peers } = options;
  const { heartbeatMs, electionMs } = peers === undefined ? electionTimers.alone : electionTimers.withPeers;
  const peerUrl = peers === undefined ? socketUrl : peerUrlOf(peers);
  const members = options.joins ?? [{ name: memberName, peerUrl }];
  return [
    `--name=${memberName}`,
    `--data-dir=${dataDir}`,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peers === undefined ? socketUrl : `https://${formatSocketAddress(peers)}`}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=${members.map((member) => `${member.name}=${member.peerUrl}`).join(",")}`,
    `--initial-cluster-state=${options.joins === undefined ? "new" : "existing"}`,
    `--initial-cluster-token=${memberName}`,
    ...(options.forceNewCluster === true ? ["--force-new-cluster=true"] : []),
    ...(peers === undefined ? [] : peerTlsArguments(version, peers)),
    `--heartbeat-interval=${heartbeatMs}`,
    `--election-timeout=${electionMs}`,
    `--quota-backend-bytes=${quotaBytes}`,
    "--auto-compaction-mode=periodic",
    // Watchers that fall behind can catch up for this long.
    "--auto-compaction-retention=600s",
    `--snapshot-count=${ENTRIES_PER_SNAPSHOT}`,
    // etcd still keeps all files that it needs. Others would only preserve what was deleted.
    "--max-wals=1",
    // Above the client's own limit of 1.5 MiB, so that users see the client's error.
    "--max-request-bytes=2097152",
    `--max-txn-ops=${MAXIMUM_OPERATIONS}`,
    // Lets our clients detect dead connections sooner.
    "--grpc-keepalive-min-time=1s",
    "--log-outputs=stderr",
    "--log-level=info",
    ...versionArguments(version),
  ];
}

function peerTlsArguments(version: EtcdVersion, { tls }: PeerListener): string[] {
  // 3.6 removed the prefix, and 3.7 no longer accepts it.
  const skipAddressCheck = `--${isAtLeast(version, 6) ? "" : "experimental-"}peer-skip-client-san-verification=true`;
  return [
    `--peer-trusted-ca-file=${tls.certificateAuthoritiesFile}`,
    `--peer-cert-file=${tls.certificateFile}`,
    `--peer-key-file=${tls.keyFile}`,
    "--peer-client-cert-auth=true",
    // The certificate identifies the caller. Its address proves nothing, because machines have several, and NAT changes
    // them.
    skipAddressCheck,
  ];
}

function versionArguments(version: EtcdVersion): string[] {
  // Defaults since 3.5. Without them, 3.4 would log in its old format and disturb a cluster that it rejoins.
  return isAtLeast(version, 5) ? [] : ["--logger=zap", "--pre-vote=true"];
}

function isAtLeast(version: EtcdVersion, minor: number): boolean {
  return version.major > 3 || version.minor >= minor;
}

/** On arm64, 3.4 only starts with this variable. */
export function planEtcdEnvironment(version: EtcdVersion, architecture: string): Record<string, string> {
  return architecture === "arm64" && !isAtLeast(version, 5) ? { ETCD_UNSUPPORTED_ARCH: "arm64" } : {};
}
