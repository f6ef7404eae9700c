import { asRoot, findExecutable, requireApt, splitPath } from "./host.mjs";
import { tryCommand, runCommand } from "./run-command.mjs";

// The pinned Node.js needs libatomic1, which minimal systems lack.
const PACKAGES = ["qemu-system-x86", "qemu-utils", "xz-utils", "libatomic1"];
const COMMANDS = ["qemu-system-x86_64", "qemu-img"];

// These packages contain no services, which a test checks. RUNLEVEL=1 also prevents services of future dependencies
// from starting.
const APT = ["env", "DEBIAN_FRONTEND=noninteractive", "RUNLEVEL=1", "apt-get", "-o", "DPkg::Lock::Timeout=300"];
const UPDATE = [...APT, "update"];
const INSTALL = [...APT, "install", "--no-install-recommends", "-y", ...PACKAGES];

/**
 * The hypervisor. It is the one thing that is installed into the system: its firmware and libraries are
 * looked up at fixed places.
 * @param {{ path: string }} options
 * @returns {import('./main.mjs').Step}
 */
export function createQemuStep({ path }) {
  const folders = splitPath(path);
  return {
    name: "qemu",
    findMissing: () => COMMANDS.filter((command) => findExecutable(command, folders) === undefined),
    describe: () => [`${INSTALL.join(" ")}   (as root)`],
    run: async (say) => {
      requireApt();
      const install = await asRoot(INSTALL);
      say(install.join(" "));
      // The package lists may be missing or too old. They are only updated if the installation fails.
      if ((await tryCommand(install)).code !== 0) {
        const update = await asRoot(UPDATE);
        say(update.join(" "));
        await tryCommand(update);
        await runCommand(install);
      }
      say("installed");
    },
  };
}
