#!/bin/sh
# A VXLAN tunnel between two namespaces of one machine counts its packets as received, but delivers none.
#
# Seen with Linux 7.3 and iproute2 6.1.0 (Debian 12). If the other end has an address of the same machine, Linux skips the
# encapsulation and hands the packet to that device. It is lost there. With `encap` in the route, Linux sends
# real UDP packets, and the same tunnel works.
#
# Expected here: a ping is lost with plain routes, and is answered with `encap`.
set -eu

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root busybox-static=1:1.35.0-4+deb12u1+b1
dpkg-deb --extract ./*.deb .

cat > tunnel.sh <<'PROGRAM'
set -eu
mount -t tmpfs none /run
ip link set lo up
for end in 1 2; do
  ip netns add "end$end"
  ip link add vx netns "end$end" type vxlan id 1 local 127.0.0.1 dstport "700$end" nolearning
  bridge -n "end$end" fdb append 00:00:00:00:00:00 dev vx dst 127.0.0.1 port "700$((3 - end))"
  ip -n "end$end" address add "10.9.0.$end/32" dev vx
  ip -n "end$end" link set vx up
done
for options in "" "encap ip id 1"; do
  for end in 1 2; do ip -n "end$end" route replace 10.9.0.0/24 $options dev vx; done
  nsenter --net=/run/netns/end1 bin/busybox ping -c 1 -W 3 10.9.0.2 > /dev/null && result=answered || result=lost
  echo "${options:-plain}: $result"
done
PROGRAM

# The tunnel lives in a network of its own, not in that of this machine.
unshare --map-root-user --net --mount sh tunnel.sh | tee seen.txt
printf 'plain: lost\nencap ip id 1: answered\n' | cmp - seen.txt || { echo "changed" >&2; exit 1; }
