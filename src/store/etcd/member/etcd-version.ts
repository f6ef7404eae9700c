/** Version of etcd, and whether it can open a data directory. */
import { BlixardError } from "#base/errors.ts";
import { runCommand } from "#process/run.ts";
import { hostFailureOf } from "#process/tool-failure.ts";

export interface EtcdVersion {
  readonly major: number;
  readonly minor: number;
  readonly patch: number;
}

export const MINIMUM_ETCD_VERSION: EtcdVersion = { major: 3, minor: 4, patch: 0 };
const VERSION_TIMEOUT_MS = 10_000;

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

/** Runs the program to get its version. @throws BlixardError TOOL_MISSING, TOOL_TOO_OLD; errors of `hostFailureOf` */
export async function readEtcdVersion(etcdPath: string, signal?: AbortSignal): Promise<EtcdVersion> {
  const result = await runCommand({ command: etcdPath, args: ["--version"], timeoutMs: VERSION_TIMEOUT_MS, signal });
  const hostFailure = hostFailureOf(etcdPath, result);
  if (hostFailure !== undefined) throw hostFailure;
  const version = parseEtcdVersion(result.stdout);
  if (result.code !== 0 || version === undefined) {
    throw new BlixardError("TOOL_MISSING", `${etcdPath} does not report a version, so it is not etcd`, {
      hint: "Install the Debian package etcd-server, or run `npm run setup`.",
    });
  }
  if (isOlderMinor(version, MINIMUM_ETCD_VERSION)) {
    throw new BlixardError("TOOL_TOO_OLD", `${etcdPath} is etcd ${formatEtcdVersion(version)}`, {
      hint: "Use etcd 3.4 or newer.",
    });
  }
  return version;
}
