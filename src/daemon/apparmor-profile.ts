/**
 * The Debian package installs Blixard's AppArmor profile, and the host loads it at each boot. A checkout or the npm
 * package installs nothing, so the node loads the profile itself.
 */
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { packagePath } from "#config/paths.ts";
import { chooseProfileOfChildren, OWN_PROFILE } from "#process/apparmor.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

const PARSER_FOLDERS = "/usr/sbin:/sbin";
const TIMEOUT_MS = 30_000;

/**
 * Loads the profile if this process needs it and the kernel lacks it.
 * @returns why its programs do not get the profile. Most hosts work without it, so the caller goes on
 */
export async function ensureAppArmorProfile(): Promise<BlixardError | undefined> {
  const source = packagePath(`deploy/apparmor/${OWN_PROFILE}`);
  let children = chooseProfileOfChildren();
  let cause: BlixardError | undefined;
  if (children.state === "not_loaded") {
    cause = await loadProfile(source).catch(toBlixardError);
    children = chooseProfileOfChildren();
  }
  if (children.state === "foreign") {
    return new BlixardError("TOOL_FAILED", `the node runs under the AppArmor profile ${children.name}`, {
      hint: `Load ${source} on the host with \`apparmor_parser --replace\`, and run the node's container or service under the profile ${OWN_PROFILE}. A container also needs the capabilities NET_ADMIN and SYS_ADMIN.`,
    });
  }
  if (children.state !== "not_loaded") return undefined;
  const installed = `/etc/apparmor.d/${OWN_PROFILE}`;
  return new BlixardError("TOOL_FAILED", `the AppArmor profile ${OWN_PROFILE} is not loaded`, {
    cause,
    hint: `As root on the host, run \`cp ${source} ${installed}; rm -f /etc/apparmor.d/disable/${OWN_PROFILE}; apparmor_parser --replace ${installed}\`.`,
  });
}

/** The parser skips a profile that the host's owner has disabled. */
async function loadProfile(path: string): Promise<undefined> {
  const command = findTool("apparmor_parser", { path: PARSER_FOLDERS });
  await runCommandOrThrow({ command, args: ["--replace", "--skip-cache", path], timeoutMs: TIMEOUT_MS });
  return undefined;
}
