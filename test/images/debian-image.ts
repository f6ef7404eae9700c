/**
 * A Debian with the real cloud-init and sshd, as cloud images have them, built from packages: a root file system with
 * its kernel and initrd. It is kept in the cache.
 */
import { join } from "node:path";
import { buildInCache } from "#test/support/debian-tree.ts";

const PACKAGES = [
  "udev",
  "cloud-init",
  "cloud-guest-utils",
  "openssh-server",
  "sudo",
  "iproute2",
  "qemu-guest-agent",
  "linux-image-cloud-amd64",
  "initramfs-tools",
  "e2fsprogs",
  "lvm2",
  "zstd",
];

/** Programs that start the system, react to the power button and read network settings. */
const INIT_PACKAGES = {
  systemd: ["systemd-sysv", "dbus", "netplan.io", "systemd-resolved"],
  openrc: ["sysvinit-core", "openrc", "acpi-support-base", "ifupdown"],
};

const BUILD = String.raw`
mmdebstrap --quiet --variant=apt --aptopt='APT::Install-Recommends "false"' --include="$1" \
	--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
	--customize-hook='echo "LABEL=root / ext4 defaults 0 1" >"$1/etc/fstab"' \
	--customize-hook='rm -f "$1"/etc/ssh/ssh_host_* "$1/etc/hostname" "$1/etc/resolv.conf"; : >"$1/etc/machine-id"' \
	"$2" root
cp root/boot/vmlinuz-* vmlinuz
cp root/boot/initrd.img-* initrd
truncate -s 2G root.raw
mkfs.ext4 -q -L root -d root root.raw
qemu-img convert -O qcow2 root.raw root.qcow2
rm -rf root root.raw
`;

export interface DebianImage {
  readonly kernelPath: string;
  readonly initrdPath: string;
  readonly diskPath: string;
}

/** Takes about two minutes the first time. */
export async function buildDebianImage(
  suite: string,
  init: keyof typeof INIT_PACKAGES = "systemd",
): Promise<DebianImage> {
  const packages = [...INIT_PACKAGES[init], ...PACKAGES].join(",");
  const folder = await buildInCache(suite, BUILD, [packages, suite]);
  return {
    kernelPath: join(folder, "vmlinuz"),
    initrdPath: join(folder, "initrd"),
    diskPath: join(folder, "root.qcow2"),
  };
}
