import { asRoot, findExecutable, requireApt, splitPath } from "./host.mjs";
import { tryCommand, runCommand } from "./run-command.mjs";

/** The packages to install if a command is missing. */
const PACKAGES = {
  // A node needs these.
  "qemu-system-x86_64": ["qemu-system-x86"],
  "qemu-img": ["qemu-utils"],
  xz: ["xz-utils"],
  "mkfs.ext4": ["e2fsprogs"],
  ip: ["iproute2"],
  mount: ["mount"],
  // The tests need these.
  curl: ["curl"],
  gcc: ["gcc", "libc6-dev"],
  "ssh-keygen": ["openssh-client"],
};
// The pinned Node.js needs it, and minimal systems lack it.
const LIBRARY = "libatomic1";
/** Only root has them in its PATH. */
const SYSTEM_FOLDERS = ["/usr/sbin", "/sbin"];

// These packages contain no daemons. RUNLEVEL=1 also prevents those of future dependencies from starting.
const APT = ["env", "DEBIAN_FRONTEND=noninteractive", "RUNLEVEL=1", "apt-get", "-o", "DPkg::Lock::Timeout=300"];
const UPDATE = [...APT, "update"];

/**
 * The only things that are installed into the system: QEMU, which looks up its firmware and libraries at fixed places,
 * and standard programs that only minimal systems lack.
 * @param {{ path: string }} options
 * @returns {import('./main.mjs').Step}
 */
export function createSystemStep({ path }) {
  const folders = [...splitPath(path), ...SYSTEM_FOLDERS];
  const findMissing = () =>
    Object.entries(PACKAGES).flatMap(([command, names]) =>
      findExecutable(command, folders) === undefined ? names : [],
    );
  const planInstall = () => [...APT, "install", "--no-install-recommends", "-y", ...findMissing(), LIBRARY];
  return {
    name: "system",
    findMissing,
    describe: () => [`${planInstall().join(" ")}   (as root)`],
    run: async (say) => {
      requireApt();
      const install = await asRoot(planInstall());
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
