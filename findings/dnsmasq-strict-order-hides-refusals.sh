#!/bin/sh
# With `strict-order`, dnsmasq gives its client no answer when its last server refuses a query.
#
# Seen with dnsmasq 2.90 (Debian 12). It is natural to expect that this option only changes the order in which servers
# are asked, and so changes nothing if there is one server. But the refusal of the last server is not passed on, and the
# client waits for its timeout. dnsmasq itself goes on working.
#
# Expected here: a refusal without the option, and a timeout with it.
set -eu

folder=$(mktemp -d)
processes=
trap 'kill $processes 2> /dev/null || true; rm -rf "$folder"' EXIT
cd "$folder"
apt-get download --quiet=2 --option APT::Sandbox::User=root dnsmasq-base=2.90-4~deb12u2 libdbus-1-3=1.14.10-1~deb12u1 \
  libnetfilter-conntrack3=1.0.9-3 libnfnetlink0=1.0.2-2 libmnl0=1.0.4-3 libnftables1=1.0.6-2+deb12u2 \
  libnftnl11=1.2.4-2 libjansson4=2.14-2 libxtables12=1.8.9-2
for package in *.deb; do dpkg-deb --extract "$package" .; done
LD_LIBRARY_PATH=$(dirname "$folder"/usr/lib/*/libnftables.so.1):$(dirname "$folder"/lib/*/libmnl.so.0)
export LD_LIBRARY_PATH

serve() {
  port=$1
  shift
  usr/sbin/dnsmasq --keep-in-foreground --conf-file=/dev/null --user= --pid-file= --log-facility="$folder/log" \
    --no-resolv --no-hosts --listen-address=127.0.0.1 --bind-interfaces --port="$port" "$@" &
  processes="$processes $!"
}
# It has no server of its own, so it refuses all other names.
serve 25383 --host-record=db.example.com,198.51.100.7
serve 25384 --server=127.0.0.1#25383
serve 25385 --server=127.0.0.1#25383 --strict-order

cat > ask.mjs <<'PROGRAM'
import { Resolver } from "node:dns/promises";
for (const [port, title] of [[25384, "default"], [25385, "strict-order"]]) {
  const resolver = new Resolver({ timeout: 2000, tries: 1 });
  resolver.setServers([`127.0.0.1:${port}`]);
  const ask = (name) => resolver.resolve4(name).catch((error) => [error.code]);
  console.log(`${title}:`, ...(await ask("web.example.com")), ...(await ask("db.example.com")));
}
PROGRAM
node ask.mjs | tee seen.txt
cat > expected.txt <<'LINES'
default: EREFUSED 198.51.100.7
strict-order: ETIMEOUT 198.51.100.7
LINES
cmp seen.txt expected.txt || { echo "changed" >&2; exit 1; }
