/** Reads the version of the etcd program. */
import { BlixardError } from "#base/errors.ts";
import { type EtcdVersion, formatEtcdVersion, isOlderMinor, parseEtcdVersion } from "#model/cluster/etcd-version.ts";
import { runCommand } from "#process/run.ts";
import { hostFailureOf } from "#process/tool-failure.ts";

export const MINIMUM_ETCD_VERSION: EtcdVersion = { major: 3, minor: 4, patch: 0 };
const VERSION_TIMEOUT_MS = 10_000;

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
