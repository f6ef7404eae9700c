#!/bin/sh
# A partition table that sfdisk copied from a small disk hides most of a larger one.
#
# Seen with sfdisk 2.38.1 (Debian 12). `sfdisk --dump` also writes the last usable sector of a GPT disk, and `sfdisk`
# restores it. On a larger disk, a new partition that shall take all free space then ends where the small disk ended.
# There is no error, and `sfdisk --verify` finds nothing wrong. Without the line `last-lba`, sfdisk uses the whole
# disk.
#
# Expected here: a partition of 42 MiB on a disk of 256 MiB, and one of 234 MiB without this line.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root fdisk=2.38.1-5+deb12u4 libfdisk1=2.38.1-5+deb12u4
for package in *.deb; do dpkg-deb --extract "$package" .; done
export PATH="$folder/sbin:$folder/usr/sbin:$PATH" LD_LIBRARY_PATH="$folder/usr/lib/x86_64-linux-gnu"

truncate --size 64M small.img
echo size=20M | sfdisk --quiet --label gpt small.img
sfdisk --dump small.img > table
grep -v last-lba table > shorter

for dump in table shorter; do
  truncate --size 256M $dump.img
  sfdisk --quiet $dump.img < $dump
  echo size=+ | sfdisk --quiet --append $dump.img
  sfdisk --verify $dump.img | grep --quiet 'No errors'
  echo "$dump: $(sfdisk --list --quiet --output Size $dump.img | tail -n 1 | tr -d ' ')"
done | tee seen.txt
cat > expected.txt <<'LINES'
table: 42M
shorter: 234M
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
