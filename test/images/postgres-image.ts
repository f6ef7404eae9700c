/** A container image with Debian's PostgreSQL and an empty database. It is kept in the cache. */
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { buildInCache } from "#test/support/debian-tree.ts";
import { imageTools } from "#test/support/image-files.ts";

/** The packages are only unpacked, which saves minutes. The compiler for queries would double the size. */
const BUILD = String.raw`
umoci=$1 programs=/usr/lib/postgresql/15/bin
mmdebstrap --quiet --variant=extract --include=postgresql-15,coreutils,dash,libc-bin bookworm root
rm -rf root/usr/share/doc root/usr/share/i18n root/usr/share/locale root/usr/share/man root/usr/share/perl \
	root/usr/lib/*/perl root/usr/lib/*/libLLVM* root/usr/lib/*/libz3* root/usr/lib/postgresql/*/lib/bitcode
echo 'postgres:x:999:999::/data:/bin/sh' >root/etc/passwd
install -d -o 999 -g 999 -m 700 root/data root/var/run/postgresql
mkdir -p root/dev/shm
[ -c root/dev/null ] || mknod -m 666 root/dev/null c 1 3
mount -t tmpfs shm root/dev/shm
echo secret >root/dev/shm/password
chroot --userspec=999:999 root $programs/initdb --pgdata=/data --no-locale --no-sync --no-instructions \
	--auth=scram-sha-256 --pwfile=/dev/shm/password >/dev/null
umount root/dev/shm
echo 'host all all 10.0.0.0/8 scram-sha-256' >>root/data/pg_hba.conf
$umoci init --layout layout
$umoci new --image layout:postgres
$umoci insert --image layout:postgres root /
$umoci config --image layout:postgres --config.user postgres --config.stopsignal SIGINT \
	--config.env PATH=$programs:/usr/bin:/bin --config.env PGDATA=/data \
	--config.cmd postgres --config.cmd -h --config.cmd '*' --config.cmd --jit=off
rm -rf root
`;

/** Resolves with the source for `image import`. The user `postgres` has the password `secret`. */
export async function buildPostgresImage(): Promise<string> {
  const folder = await buildInCache("postgres", BUILD, [findTool("umoci", imageTools.tools)]);
  return `oci:${join(folder, "layout")}:postgres`;
}
