/**
 * A whole disk, as an installer and VMware leave it: an OVA with GRUB, a swap partition and Btrfs. Its Debian has no
 * cloud-init. Needs root, loop devices and Debian's package `grub-pc-bin`.
 */
import { execFile } from "node:child_process";
import { open, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import type { DebianImage } from "./debian-image.ts";

// Partitions begin at 1 MiB (GRUB's core), 2 MiB and 66 MiB. `grub-install` would need a whole device.
const BUILD = String.raw`
set -eu
qemu-img convert -O raw "$1" source.raw
truncate -s 2500M disk.raw
sfdisk -q disk.raw <<END
label: gpt
size=1MiB, type=21686148-6449-6E6F-744E-656564454649
size=64MiB, type=0657FD6D-A4AB-43C4-84E5-0933C84B4F4F
size=2400MiB
END
truncate -s 64M swap.raw
mkswap -q swap.raw
dd if=swap.raw of=disk.raw bs=1M seek=2 conv=notrunc status=none
root=
trap 'umount source system || true; losetup -d $root' EXIT
mkdir source system
mount -o loop,ro source.raw source
root=$(losetup -f --show --offset $((66 << 20)) --sizelimit $((2400 << 20)) disk.raw)
mkfs.btrfs -q "$root"
mount -o compress=zstd "$root" system
cp -a source/. system/
rm -r system/usr/bin/cloud-init system/usr/lib/systemd/system/cloud-* system/usr/lib/systemd/system-generators/cloud-*
rm -f system/etc/init.d/cloud-*
ssh-keygen -q -A -f system
uuid=$(blkid -s UUID -o value "$root")
echo "UUID=$uuid / btrfs defaults 0 0" >system/etc/fstab
# In a busy emulator, udev needs longer than the 90 s that systemd waits for a device.
echo '/dev/vda2 none swap x-systemd.device-timeout=15min 0 0' >>system/etc/fstab
cat >start.cfg <<END
search --no-floppy --fs-uuid --set=root $uuid
linux /$(cd system && echo boot/vmlinuz-*) root=UUID=$uuid console=ttyS0
initrd /$(cd system && echo boot/initrd.img-*)
boot
END
grub-mkimage -O i386-pc -o core.img -c start.cfg -p / biosdisk part_gpt btrfs search search_fs_uuid linux boot
`;

/** Writes an OVA with the content of this image to the directory. */
export async function writeWholeDisk({ diskPath }: DebianImage, directory: string): Promise<string> {
  const run = (command: string, ...args: readonly string[]) => promisify(execFile)(command, args, { cwd: directory });
  await run("sh", "-c", BUILD, "sh", diskPath);
  await installGrub(directory);
  await run("qemu-img", "convert", "-O", "vmdk", "-o", "subformat=streamOptimized", "disk.raw", "disk.vmdk");
  await writeFile(join(directory, "machine.ovf"), "<Envelope/>");
  await run("tar", "-cf", "machine.ova", "machine.ovf", "disk.vmdk");
  for (const name of ["source.raw", "disk.raw", "disk.vmdk"]) await rm(join(directory, name));
  return join(directory, "machine.ova");
}

const SECTOR_BYTES = 512;
const CORE_SECTOR = 2048;

/** The boot sector contains the position of GRUB's core, and the first sector of the core that of its rest. */
async function installGrub(directory: string): Promise<void> {
  const boot = (await readFile("/usr/lib/grub/i386-pc/boot.img")).subarray(0, 440);
  const core = await readFile(join(directory, "core.img"));
  boot.writeBigUInt64LE(BigInt(CORE_SECTOR), 0x5c);
  core.writeBigUInt64LE(BigInt(CORE_SECTOR + 1), 0x1f4);
  core.writeUInt16LE(Math.ceil(core.length / SECTOR_BYTES) - 1, 0x1fc);
  core.writeUInt16LE(0x820, 0x1fe);
  await using disk = await open(join(directory, "disk.raw"), "r+");
  await disk.write(boot, 0, boot.length, 0);
  await disk.write(core, 0, core.length, CORE_SECTOR * SECTOR_BYTES);
}
