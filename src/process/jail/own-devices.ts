/**
 * Gives a program without rights the devices that it needs, whatever their modes on the host are. It gets a mount
 * namespace whose /dev has its own nodes of only these devices.
 *
 * The kernel refuses new device nodes in a user namespace. There the program uses the host's nodes, with their groups.
 *
 * Without udev, only root may open devices such as `/dev/kvm`, and a node must not change the host. Descriptors do not
 * help: QEMU 7.2 opens `/dev/kvm` by its path, and Node.js cannot make the `ioctl` that attaches a tap. A shell script
 * makes the namespace before the jail, because bubblewrap makes no device nodes. So the units must allow mounts and
 * `mknod`.
 */
import { readFileSync, statSync } from "node:fs";
import { findTool, type FindToolOptions } from "../find-tool.ts";

/** A path below /dev. */
export type Device = "kvm" | "net/tun" | "vhost-net";

export interface DeviceGrant {
  /** Beginning of a command line that root runs. It is a chain of exec calls. */
  readonly wrapper: readonly string[];
  /** Additional groups that the program needs. */
  readonly groups: readonly number[];
}

const GROUP_MAY_USE = 0o060;
const OTHERS_MAY_USE = 0o006;

/**
 * A new namespace has a copy of each mount, which would keep a file system or a network namespace busy after the host
 * has unmounted it. The copy of a shared mount follows the host. The others are detached here, unless they belong to the
 * system or lead to the working directory or a path in the command line. A failure of this must not keep a guest from
 * starting.
 *
 * The working directory of the second part stays in the host's /dev after the new one has covered it. A device that the
 * host lacks is left out, so that the program reports it.
 */
const SCRIPT = `set -ef
findmnt=$1 umount=$2 mount=$3 cp=$4 chmod=$5 devices=$6
shift 6
needed="$(pwd -P)/ $*"
"$findmnt" --list --noheadings --output PROPAGATION,TARGET | {
  set --
  while read -r propagation target; do
    case $propagation in *slave*) continue ;; esac
    case $target/ in // | /run/ | /dev/* | /proc/* | /sys/* | /etc/* | /usr/* | /lib*/ | /bin/ | /nix/*) continue ;; esac
    case $needed in *"$target"/*) continue ;; esac
    set -- "$target" "$@"
  done
  [ $# = 0 ] || "$umount" --lazy --no-mtab --no-canonicalize --internal-only "$@" 2>/dev/null || :
}
(
  cd /dev
  set -- null urandom
  for device in $devices; do [ ! -e "$device" ] || set -- "$@" "$device"; done
  umask 022
  "$mount" --no-mtab --types tmpfs --options mode=755,size=4k,nosuid,noexec devices /dev
  "$cp" --recursive --dereference --parents "$@" /dev
  cd /dev
  "$chmod" 666 "$@"
)
exec "$@"`;

/** @throws BlixardError TOOL_MISSING */
export function grantDevices(devices: readonly Device[], tools: FindToolOptions): DeviceGrant {
  if (devices.length === 0) return { wrapper: [], groups: [] };
  if (isInUserNamespace()) return { wrapper: [], groups: devices.flatMap((device) => readGroupOf(device) ?? []) };
  const unshare = [findTool("unshare", tools), "--mount", "--propagation=slave", "--"];
  const programs = ["findmnt", "umount", "mount", "cp", "chmod"].map((name) => findTool(name, tools));
  const shell = [findTool("sh", tools), "-c", SCRIPT, "own-devices", ...programs, devices.join(" ")];
  return { wrapper: [...unshare, ...shell], groups: [] };
}

/** Returns whether `grantDevices` can give a program this device. It can only be `closed` in a user namespace. */
export function readDeviceState(device: Device): "usable" | "missing" | "closed" {
  const mode = statSync(`/dev/${device}`, { throwIfNoEntry: false })?.mode;
  if (mode === undefined) return "missing";
  if (!isInUserNamespace()) return "usable";
  return (mode & OTHERS_MAY_USE) === OTHERS_MAY_USE || readGroupOf(device) !== undefined ? "usable" : "closed";
}

/** Only the machine's first user namespace has all user IDs. */
function isInUserNamespace(): boolean {
  return !/^\s*0\s+0\s+4294967295\s*$/.test(readFileSync("/proc/self/uid_map", "utf8"));
}

/** The group that may open the host's node, unless it is root's. */
function readGroupOf(device: Device): number | undefined {
  const found = statSync(`/dev/${device}`, { throwIfNoEntry: false });
  const isOpen = found !== undefined && found.gid !== 0 && (found.mode & GROUP_MAY_USE) === GROUP_MAY_USE;
  return isOpen ? found.gid : undefined;
}
