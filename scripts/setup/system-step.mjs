import { findExecutable, splitPath } from "./host.mjs";
import { installCommand, installPackages } from "./install-packages.mjs";

/** The packages to install if a command is missing. */
const PACKAGES = {
  // A node needs these.
  "qemu-system-x86_64": ["qemu-system-x86"],
  "qemu-img": ["qemu-utils"],
  bwrap: ["bubblewrap"],
  xz: ["xz-utils"],
  "mkfs.ext4": ["e2fsprogs"],
  ip: ["iproute2"],
  mount: ["mount"],
  // The tests need these.
  curl: ["curl"],
  gcc: ["gcc", "libc6-dev"],
  shellcheck: ["shellcheck"],
  "ssh-keygen": ["openssh-client"],
  zstd: ["zstd"],
};
// The pinned Node.js needs it, and minimal systems lack it.
const LIBRARY = "libatomic1";
/** Only root has them in its PATH. */
const SYSTEM_FOLDERS = ["/usr/sbin", "/sbin"];

/**
 * The only things that are installed into the system: QEMU, which looks up its firmware and libraries at fixed places,
 * and standard programs that only minimal systems lack. They contain no daemons.
 * @param {{ path: string }} options
 * @returns {import('./main.mjs').Step}
 */
export function createSystemStep({ path }) {
  const folders = [...splitPath(path), ...SYSTEM_FOLDERS];
  const findMissing = () =>
    Object.entries(PACKAGES).flatMap(([command, names]) =>
      findExecutable(command, folders) === undefined ? names : [],
    );
  const planInstall = () => [...findMissing(), LIBRARY];
  return {
    name: "system",
    findMissing,
    describe: () => [`${installCommand(planInstall()).join(" ")}   (as root)`],
    run: async (say) => {
      await installPackages(planInstall(), say);
      say("installed");
    },
  };
}
