#!/bin/sh
# A copy of QEMU's view of an earlier moment has zeros where the guest has trimmed its disk since.
#
# Seen with QEMU 7.2.22 (Debian 12). For a backup, the filter `copy-before-write` saves what a guest overwrites or
# trims, and `snapshot-access` shows the disk as it was. Reads return the old data. But if a client asks where the
# holes are, it gets those that the disk has now. `qemu-img convert` and most backup programs do not read holes, so
# their copy lacks the data, without an error.
#
# Expected here: the view has the data, and its copy does not.
set -eu

folder=$(mktemp -d)
qemu=
trap '[ -z "$qemu" ] || kill "$qemu"; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root qemu-utils=1:7.2+dfsg-7+deb12u18+b3 \
  qemu-system-common=1:7.2+dfsg-7+deb12u18+b3 libaio1=0.3.113-4 libglib2.0-0=2.74.6-2+deb12u9 \
  libnuma1=2.0.16-1 liburing2=2.3-3 libfuse3-3=3.14.0-4
for package in *.deb; do dpkg-deb --extract "$package" .; done
LD_LIBRARY_PATH=$(dirname "$folder"/usr/lib/*/liburing.so.2):$(dirname "$folder"/lib/*/libaio.so.1)
export LD_LIBRARY_PATH

for disk in disk scratch; do usr/bin/qemu-img create -q -f qcow2 $disk.qcow2 4M; done
usr/bin/qemu-io -c 'write -q -P 7 0 1M' disk.qcow2
usr/bin/qemu-storage-daemon --daemonize --pidfile "$folder/pid" \
  --blockdev qcow2,node-name=disk,discard=unmap,file.driver=file,file.filename=disk.qcow2 \
  --blockdev qcow2,node-name=scratch,file.driver=file,file.filename=scratch.qcow2 \
  --blockdev copy-before-write,node-name=guest,file=disk,target=scratch,discard=unmap \
  --blockdev snapshot-access,node-name=view,file=guest \
  --nbd-server "addr.type=unix,addr.path=$folder/nbd.sock" \
  --export nbd,id=guest,node-name=guest,writable=on --export nbd,id=view,node-name=view
qemu=$(cat pid)

view='nbd+unix:///view?socket=nbd.sock'
usr/bin/qemu-io -f raw -d unmap -c 'discard -q 0 1M' 'nbd+unix:///guest?socket=nbd.sock'
usr/bin/qemu-img convert -f raw -O raw "$view" copy.raw
has() { usr/bin/qemu-io -r -f raw -c 'read -q -P 7 0 1M' "$1" >/dev/null && echo "has the data" || echo "lacks it"; }
printf 'view: %s\ncopy: %s\n' "$(has "$view")" "$(has copy.raw)" | tee seen.txt
cat > expected.txt <<'LINES'
view: has the data
copy: lacks it
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
