/**
 * The entrypoints of the official images of PostgreSQL, MySQL, MariaDB, Redis, MongoDB, RabbitMQ, nginx and WordPress
 * assume things of their container. One guest with Debian's programs tries each of them.
 */
import assert from "node:assert/strict";
import { chown, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { buildToolsImage } from "#test/support/example-images.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { TestNode } from "#test/support/test-node.ts";

/** The servers of the official images have this user and group. */
const SERVER_ID = 999;

/** Each is a command of bash that must succeed. */
const AS_ROOT = {
  "all: the entrypoint is process 1, with the usual umask": '[ $$ = 1 ] && [ "$(umask)" = 0022 ]',
  "databases, WordPress: the volume is an empty mount, and the working directory":
    'mountpoint -q . && [ -z "$(ls -A)" ] && [ "$PWD" = /srv/data ]',
  "databases, WordPress: root can give the volume to the server's user": "chown server: . && chmod 700 .",
  "PostgreSQL, MySQL, WordPress: /run has the image's folders, whose modes can change":
    '[ "$(stat -c %U /var/run/server)" = server ] && chmod 3775 /var/run/server && [ -d /var/lock/ ]',
  "MongoDB: root can give the log to the server's user": "chown --dereference server /proc/$$/fd/1 /proc/$$/fd/2",
  "MariaDB, nginx: the control group is where /proc says":
    '[ "$(</proc/self/cgroup)" = 0::/ ] && grep -q " / /sys/fs/cgroup .* - cgroup2 " /proc/self/mountinfo',
  "MariaDB: root can give the pressure of memory to the server's user": "chown server /sys/fs/cgroup/memory.pressure",
  "Redis: root has the capabilities to change its user": "setpriv -d | grep -q 'bounding set:.*setgid,setuid'",
};
const AS_SERVER = {
  "all: the variables outlast the change of the user": '[ "$GREETING" = hello ]',
  "databases: a secret's file can be read": '[ -n "$(</run/secrets/password)" ]',
  "databases: the scripts for the first start can be listed and run": '[ "$(/docker-entrypoint-initdb.d/*.sh)" = ran ]',
  "databases: a password goes through /dev/fd": '[ "$(cat <(echo secret))" = secret ]',
  "databases: /tmp and /dev/shm take files": "mktemp && mktemp -p /dev/shm",
  "PostgreSQL, MongoDB: a key belongs to the server's user alone":
    '[ -O /etc/server.key ] && [ "$(stat -c %a /etc/server.key)" = 600 ]',
  "MySQL, MongoDB: process 1 adopts a server that has forked":
    '(sleep 600 & echo $! >/tmp/server) && grep -q "^PPid:.1$" "/proc/$(</tmp/server)/status" && kill "$(</tmp/server)"',
  "MySQL, MariaDB, WordPress: random numbers come at once": "timeout 60 head -c 1M /dev/random >/dev/null",
  "MongoDB, nginx: the log can be opened by its names":
    "echo >>/proc/$$/fd/1 && echo >/dev/stdout && echo >/dev/stderr",
  "MongoDB, Elasticsearch: the limits of files and processes are high":
    '[ "$(ulimit -n)" -ge 65535 ] && [ "$(ulimit -u)" = unlimited ]',
  "MongoDB, Elasticsearch: a process may map many areas": '[ "$(</proc/sys/vm/max_map_count)" -ge 262144 ]',
  "Redis: memory is overcommitted, and many connections may wait":
    '[ "$(</proc/sys/vm/overcommit_memory)" = 1 ] && [ "$(</proc/sys/net/core/somaxconn)" -ge 511 ]',
  "RabbitMQ: the host name is short, and resolves":
    '[ "$(hostname)" = "$(hostname -s)" ] && getent hosts "$(hostname)"',
  "RabbitMQ: the free space of its volume can be measured":
    "df -kP . | grep -q ' /srv/data$' && grep -q ' /srv/data ' /etc/mtab",
  "RabbitMQ, WordPress: terminals and semaphores can be made": "script -qec true /dev/null && ipcmk -S 1",
  "nginx: IPv6 exists, and the name servers are listed":
    "[ -f /proc/net/if_inet6 ] && grep -q ^nameserver /etc/resolv.conf",
  "nginx without root: every user may serve port 80, and send a ping":
    '[ "$(</proc/sys/net/ipv4/ip_unprivileged_port_start)" = 0 ] && grep -q ^0 /proc/sys/net/ipv4/ping_group_range',
};

const linesOf = (checks: Readonly<Record<string, string>>): string =>
  Object.entries(checks)
    .map(([name, command]) => `{ ${command}; } && echo ${JSON.stringify(name)} >>/dev/shm/passed`)
    .join("\n");

const ENTRYPOINT = `#!/bin/bash
if [ "$(id -u)" = 0 ]; then
install -m 666 /dev/null /dev/shm/passed
${linesOf(AS_ROOT)}
chown server /srv/public/pages
exec setpriv --reuid server --regid server --init-groups "$0"
fi
${linesOf(AS_SERVER)}
echo shared >/srv/public/pages/index.html
exec sleep infinity
`;

const NGINX = `events {}
http { server { listen 80; root /srv/html;
  location /by-name { resolver 127.0.0.11; set $name shop-web-1; proxy_pass http://$name/; } } }`;

const SHOP = `[[network]]
name = "shop"

[[volume]]
name = "data"
size = "64MiB"

[[volume]]
name = "public"
size = "64MiB"

[[vm]]
name = "db"
image = "tools"
memory = "256MiB"
network = "shop"
aliases = "shop-web-1"
working_dir = "/srv/data"
entrypoint = ["/entrypoint.sh"]
environment = ["GREETING=hello"]
secrets = { "/run/secrets/password" = "password" }
volumes = ["data:/srv/data", "public:/srv/public"]
files = ["entrypoint.sh:/entrypoint.sh:ro", "first:/docker-entrypoint-initdb.d:ro", "server.key:/etc/server.key:ro"]
ready_command = "[ -e /srv/public/pages/index.html ]"

[vm.programs.web]
command = ["/usr/sbin/nginx", "-g", "daemon off;"]
volumes = ["public:/srv/html:ro,subpath=pages"]
files = ["nginx.conf:/etc/nginx/nginx.conf:ro"]
ready_command = "grep -q :0050 /proc/net/tcp"`;

test("a guest has what the entrypoints of the official images assume", async (context) => {
  if (!hasRoot(context)) return;
  await using lab = await createNetworkLab();
  const machine = await lab.addMachine(1);
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${machine.path}`] });
  await node.json(["image", "import", "tools", `oci:${await buildToolsImage()}:tools`]);
  await node.json(["secret", "create", "password", "--generate"]);
  const at = (name: string): string => join(node.directory, name);
  await mkdir(at("first"), { mode: 0o755 });
  await writeFile(at("first/load.sh"), "#!/bin/sh\necho ran\n", { mode: 0o755 });
  await writeFile(at("entrypoint.sh"), ENTRYPOINT, { mode: 0o755 });
  await writeFile(at("server.key"), "key", { mode: 0o600 });
  await chown(at("server.key"), SERVER_ID, SERVER_ID);
  await writeFile(at("nginx.conf"), NGINX, { mode: 0o644 });
  await writeFile(at("shop.toml"), SHOP);
  await node.json(["apply", "-f", at("shop.toml"), "--wait"]);

  const vm = new ContainerVm(node, "db");
  const passed = new Set((await vm.shell("cat /dev/shm/passed")).split("\n"));
  const failed = Object.keys({ ...AS_ROOT, ...AS_SERVER }).filter((name) => !passed.has(name));
  assert.deepEqual(failed, [], await vm.output());
  const get = String.raw`exec 3<>/dev/tcp/127.0.0.1/80; printf "GET /by-name HTTP/1.0\r\n\r\n" >&3; tail -n 1 <&3`;
  assert.equal(await vm.shell(`bash -c '${get}'`), "shared\n");
  assert.match(await vm.shell("touch /srv/html/file 2>&1 || true", "--program", "web", "--user", "root"), /Read-only/);
});
