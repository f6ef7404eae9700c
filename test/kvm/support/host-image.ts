/**
 * The disk of a host: Debian with systemd, AppArmor and systemd-resolved, as servers have it, and with the packages that
 * Blixard's package depends on. They are installed here, because that would take many minutes under emulation.
 */
import { join } from "node:path";
import { buildInCache } from "#test/support/debian-tree.ts";
import { listDependencies } from "../../../scripts/package/build-package.ts";

const SYSTEM = ["apparmor", "dbus", "kmod", "linux-image-cloud-amd64", "systemd-resolved", "systemd-sysv", "udev"];
const FOR_TESTS = ["busybox-static", "iputils-ping", "procps", "qemu-guest-agent", "socat", "tcpdump"];

/** Where a host offers the Unix socket of its node. */
export const API_PORT = 7100;

const BUILD = String.raw`
# The initrd is made below: Debian's own one takes a minute under emulation, and would load modules early.
INITRD=No mmdebstrap --quiet --variant=apt --include="$2" --dpkgopt='path-exclude=/usr/share/locale/*' "$1" root
cp root/boot/vmlinuz-* vmlinuz
kernel=$(ls root/lib/modules)

mkdir -p start/bin start/dev start/new
cp root/bin/busybox start/bin
chroot root modprobe --set-version "$kernel" --show-depends --all virtio_pci virtio_blk |
	awk '$1 == "insmod" && !seen[$2]++ { print $2 }' >start/modules
for module in $(cat start/modules); do install -D "root$module" "start$module"; done
cat >start/init <<'END'
#!/bin/busybox sh
for module in $(busybox cat /modules); do busybox insmod "$module"; done
busybox mount -t devtmpfs dev /dev
busybox mount -t ext4 /dev/vda /new
exec busybox switch_root /new /sbin/init
END
chmod +x start/init
(cd start && find . | bin/busybox cpio -o -H newc) >initrd

cd root
rm -f etc/hostname
ln -sf ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
: >etc/machine-id
cat >etc/systemd/network/10-uplink.network <<'END'
[Match]
MACAddress=52:54:00:00:00:00
[Network]
Address=192.0.2.15/24
Gateway=192.0.2.2
DNS=192.0.2.3
LinkLocalAddressing=no
END
for host in 1 2; do
	printf '[Match]\nMACAddress=52:54:00:00:01:0%s\n[Network]\nAddress=198.51.100.%s/24\nLinkLocalAddressing=no\n' \
		$host $host >etc/systemd/network/10-lan-$host.network
done
cat >etc/systemd/system/test-api.service <<'END'
[Service]
ExecStart=socat TCP-LISTEN:${API_PORT},fork,reuseaddr,nodelay UNIX-CONNECT:/run/test-api.sock
[Install]
WantedBy=multi-user.target
END
cat >etc/systemd/system/test-journal.service <<'END'
[Unit]
DefaultDependencies=no
Wants=dev-virtio\x2dports-journal.device
After=dev-virtio\x2dports-journal.device systemd-journal-flush.service
[Service]
ExecStart=sh -c 'exec journalctl --boot --follow --no-tail --output=short-monotonic >/dev/virtio-ports/journal'
[Install]
WantedBy=multi-user.target
END
printf '[Service]\nLogLevelMax=notice\n' | install -D -m 644 /dev/stdin etc/systemd/system/qemu-guest-agent.service.d/quiet.conf
printf '[Service]\nExecStart=\nExecStart=/lib/systemd/systemd-networkd-wait-online --any\n' |
	install -D -m 644 /dev/stdin etc/systemd/system/systemd-networkd-wait-online.service.d/any.conf
echo 'L /run/test-api.sock - - - - '"$3" >etc/tmpfiles.d/test-api.conf
chroot . systemctl --quiet enable systemd-networkd test-api test-journal
# The package's preset disables etcd.service if both are installed together. The others would only cost time.
chroot . systemctl --quiet disable etcd.service
chroot . systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
	e2scrub_reap.service fstrim.timer getty.target
sh -euc "$4"
cd ..

truncate -s 16G root.raw
mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 -d root root.raw
rm -rf root start
`;

export interface HostImage {
  readonly kernelPath: string;
  readonly initrdPath: string;
  /** A raw disk. */
  readonly diskPath: string;
}

export interface HostSystem {
  /** A release of Debian. */
  readonly release: string;
  /** Further packages. */
  readonly packages?: readonly string[];
  /** A shell script that runs in the root folder of the finished system. */
  readonly script?: string;
}

/**
 * Ubuntu's profiles come from AppArmor's own sources, and Debian 13 has them too, but enforces fewer. This host enforces
 * every one for a program of the node, also those that Ubuntu leaves to the host's owner. The other profiles are
 * deleted, because an emulated host would compile them for minutes.
 */
export const HARDENED: HostSystem = {
  release: "trixie",
  packages: ["apparmor-profiles", "iptables"],
  script: String.raw`
cd etc/apparmor.d
find . -maxdepth 1 -type f ! -name slirp4netns ! -name unprivileged_userns ! -name usr.sbin.dnsmasq -delete
for name in bwrap-userns-restrict unshare-userns-restrict usr.sbin.haproxy; do
	cp ../../usr/share/apparmor/extra-profiles/$name .
done
sed -i -E 's/ flags=\(complain\)//; s/complain, *|, *complain//' usr.sbin.dnsmasq usr.sbin.haproxy
# Debian 13 lacks the profile for wg, which allows no file of a node. This one does not even let the program start.
echo 'profile wg /usr/bin/wg {}' >wg`,
};

/**
 * Takes two minutes the first time.
 * @param apiSocket path of the node's Unix socket in the host
 */
export async function buildHostImage(system: HostSystem, apiSocket: string): Promise<HostImage> {
  const { release, packages = [], script = "" } = system;
  const included = [...SYSTEM, ...FOR_TESTS, ...packages, ...listDependencies()].join();
  const folder = await buildInCache(`host-${release}`, BUILD, [release, included, apiSocket, script]);
  return {
    kernelPath: join(folder, "vmlinuz"),
    initrdPath: join(folder, "initrd"),
    diskPath: join(folder, "root.raw"),
  };
}
