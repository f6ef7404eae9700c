/** Versions of etcd, and which of them work together. Pure. */

export interface EtcdVersion {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

/** Parses the version from `etcd --version`, a status response or a member file. Undefined if it is not valid. */
export function parseEtcdVersion(text: string): EtcdVersion | undefined {
  const match = /(?:^|[^\d.])(\d{1,3})\.(\d{1,3})\.(\d{1,4})/.exec(text);
  if (match === null) return undefined;
  const [major = 0, minor = 0, patch = 0] = match.slice(1).map(Number);
  return { major, minor, patch };
}

export function formatEtcdVersion({ major, minor, patch }: EtcdVersion): string {
  return `${major}.${minor}.${patch}`;
}

/** Compares major and minor versions only, because every patch release can open the same data. */
export function isOlderMinor(version: EtcdVersion, than: EtcdVersion): boolean {
  return version.major < than.major || (version.major === than.major && version.minor < than.minor);
}

/** A cluster has the version of its oldest member, and never goes back. Undefined: no version is known. */
export function clusterVersionOf(members: readonly (EtcdVersion | undefined)[]): EtcdVersion | undefined {
  const known = members.filter((version) => version !== undefined);
  return known.find((version) => !known.some((other) => isOlderMinor(other, version)));
}

/**
 * etcd refuses a member that is older than its cluster, and supports upgrades by only one minor version at a time.
 * An unknown version is no obstacle. Source: etcd's guides to upgrades.
 */
export function canJoin(version: EtcdVersion | undefined, cluster: EtcdVersion | undefined): boolean {
  if (version === undefined || cluster === undefined) return true;
  return version.major === cluster.major && [0, 1].includes(version.minor - cluster.minor);
}

export const ETCD_FIX =
  "Install a suitable etcd, which the node notices within seconds. Or set store.etcd_binary, and restart the node.";
