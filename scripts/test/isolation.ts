/**
 * As root, each job gets its own mounts and its own network. So it does not depend on how this machine was prepared, and
 * cannot change it, even if it is killed halfway.
 */
import { isRoot, isWaived } from "#test/support/capability.ts";
import type { Job } from "./job.ts";

/** The devices that guests need are closed, as on a new machine without udev. */
const CLOSED_DEVICES = `
for device in /dev/net/tun /dev/kvm /dev/vhost-net; do
  [ -c "$device" ] || continue
  mount -t tmpfs devices "$0"
  cp -a "$device" "$0/node"
  chown 0:0 "$0/node"
  chmod 0600 "$0/node"
  mount --bind "$0/node" "$device"
  umount "$0"
done`;

/** The network has one card, which leads nowhere. /sys lists the interfaces of the network in which it was mounted. */
const OWN_NETWORK = `
ip -batch - <<END
link set lo up
link add card up type veth peer name nowhere
link set nowhere up
address add 100.64.77.1/24 dev card
END
mount --rbind /sys/fs/cgroup "$0"
mount -t sysfs sysfs /sys
mount --move "$0" /sys/fs/cgroup`;

/**
 * @param folder any folder that exists. The job's mounts cover it for a moment
 * @returns the beginning of the job's command
 */
export function isolate({ usesMachineNetwork }: Job, folder: string): string[] {
  if (!isRoot || isWaived("root")) return [];
  const script = ["set -e", CLOSED_DEVICES, ...(usesMachineNetwork ? [] : [OWN_NETWORK]), 'exec "$@"'].join("\n");
  return ["unshare", "--mount", ...(usesMachineNetwork ? [] : ["--net"]), "sh", "-c", script, folder];
}
