import { asRoot, requireApt } from "./host.mjs";
import { runCommand, tryCommand } from "./run-command.mjs";

// RUNLEVEL=1 prevents services of the packages from starting.
const APT = ["env", "DEBIAN_FRONTEND=noninteractive", "RUNLEVEL=1", "apt-get", "-o", "DPkg::Lock::Timeout=300"];

/** @param {readonly string[]} packages */
export function installCommand(packages) {
  return [...APT, "install", "--no-install-recommends", "-y", ...packages];
}

/**
 * Installs packages into the system, as root or with sudo.
 * @param {readonly string[]} packages
 * @param {(text: string) => void} say gets each command before it runs
 */
export async function installPackages(packages, say) {
  requireApt();
  const install = await asRoot(installCommand(packages));
  say(install.join(" "));
  // The package lists may be missing or too old. They are only updated if the installation fails.
  if ((await tryCommand(install)).code === 0) return;
  const update = await asRoot([...APT, "update"]);
  say(update.join(" "));
  await tryCommand(update);
  await runCommand(install);
}
