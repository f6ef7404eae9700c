#!/bin/sh
# A guest that QEMU has saved with the user network does not continue with another network behind the same card.
#
# Seen with QEMU 7.2.22 (Debian 12). A network's backend belongs to the host, and the guest's devices are the same. But
# the user network writes a section of its own into the saved state, and a QEMU without one refuses that. A user network
# that is connected to nothing is enough.
#
# Expected here: the state is refused with a hub alone, and loaded with an unused user network beside it.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
qemu=qemu-system-x86=1:7.2+dfsg-7+deb12u18+b3
missing=$(apt-get install --simulate --no-install-recommends "$qemu" | awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }')
apt-get download --quiet=2 --option APT::Sandbox::User=root "$qemu" "qemu-system-common=${qemu#*=}" $missing
for package in *.deb; do dpkg-deb --extract "$package" .; done
export LD_LIBRARY_PATH="$folder/usr/lib/x86_64-linux-gnu:$folder/lib/x86_64-linux-gnu"
export QEMU_MODULE_DIR="$folder/usr/lib/x86_64-linux-gnu/qemu"
truncate --size 64K bios

run() {
  usr/bin/qemu-system-x86_64 -machine q35 -bios bios -nodefaults -display none -S -monitor stdio \
    -global apic.vapic=off -device virtio-net-pci,netdev=net,romfile= "$@" 2>&1
}
load() {
  { sleep 5; echo 'info migrate'; echo quit; } | run -netdev hubport,id=net,hubid=0 -incoming 'exec:cat state' "$@" |
    grep --text --only-matching "Unknown savevm section or instance 'slirp'\|Migration status: [a-z]*"
}
printf 'migrate "exec:cat > state"\nquit\n' | run -netdev user,id=net,restrict=on > /dev/null
{
  echo "a hub alone: $(load)"
  echo "with an unused user network: $(load -netdev user,id=unused,restrict=on)"
} | tee seen.txt
cat > expected.txt <<'LINES'
a hub alone: Unknown savevm section or instance 'slirp'
with an unused user network: Migration status: completed
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
