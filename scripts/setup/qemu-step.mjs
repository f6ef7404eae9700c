import { findExecutable, splitPath } from "./host.mjs";
import { installCommand, installPackages } from "./install-packages.mjs";

// The pinned Node.js needs libatomic1, which minimal systems lack. The packages contain no services, which a test checks.
const PACKAGES = ["qemu-system-x86", "qemu-utils", "xz-utils", "libatomic1"];
const COMMANDS = ["qemu-system-x86_64", "qemu-img"];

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
    describe: () => [`${installCommand(PACKAGES).join(" ")}   (as root)`],
    run: async (say) => {
      await installPackages(PACKAGES, say);
      say("installed");
    },
  };
}
