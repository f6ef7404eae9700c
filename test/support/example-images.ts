/** Builds the images of `examples/`, and those of nginx and Redis, into the cache. The first build needs the network, so it is a need of their tests. */
import { createHash } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { findGo } from "../../scripts/stack/find-go.ts";
import { buildInCache } from "./debian-tree.ts";
import { imageTools } from "./image-files.ts";

const EXAMPLES_DIR = join(import.meta.dirname, "../../examples");
export const SHOP_DIR = join(EXAMPLES_DIR, "shop");

/** Resolves with the folder of the OCI layout, in which the image has the tag `shop`. */
export async function buildShopImage(): Promise<string> {
  const go = await findGo({ path: process.env["PATH"] ?? "" });
  return buildExample("shop", [go.path]);
}

/** Resolves with the folder of the OCI layout, in which the image has the tag `postgres`. */
export function buildPostgresImage(): Promise<string> {
  return buildExample("postgres", []);
}

/** The packages are only unpacked, so the script adds what their set-up would. */
const NGINX_SCRIPT = `PATH=$1:$PATH
mmdebstrap --quiet --variant=extract --include=nginx,dash bookworm root
echo 'nobody:x:65534:65534::/:/bin/sh' >root/etc/passwd
echo 'nogroup:x:65534:' >root/etc/group
umoci init --layout image
umoci new --image image:nginx
umoci insert --image image:nginx root /
umoci config --image image:nginx --config.stopsignal SIGQUIT --config.cmd /usr/sbin/nginx --config.cmd -g --config.cmd 'daemon off;'
rm -r root`;

/** Resolves with the folder of the OCI layout, in which Debian's nginx has the tag `nginx`. */
export async function buildNginxImage(): Promise<string> {
  return join(await buildInCache("nginx", NGINX_SCRIPT, [dirname(findTool("umoci", imageTools.tools))]), "image");
}

/** As in the official image, clients need no password, and the data is in a `VOLUME`. */
const REDIS_SCRIPT = `PATH=$1:$PATH
mmdebstrap --quiet --variant=extract --include=redis-server,dash bookworm root
mkdir root/data
printf '#!/bin/sh\\nexec "$@" --protected-mode no\\n' >root/start && chmod +x root/start
umoci init --layout image
umoci new --image image:redis
umoci insert --image image:redis root /
umoci config --image image:redis --config.entrypoint /start --config.cmd redis-server --config.volume /data --config.workingdir /data
rm -r root`;

/** Resolves with the folder of the OCI layout, in which Debian's Redis has the tag `redis`. */
export async function buildRedisImage(): Promise<string> {
  return join(await buildInCache("redis", REDIS_SCRIPT, [dirname(findTool("umoci", imageTools.tools))]), "image");
}

/** It has the tools that entrypoints use, and the user and the folders of a server. */
const TOOLS_SCRIPT = `PATH=$1:$PATH
mmdebstrap --quiet --variant=extract --include=nginx,bash,dash,coreutils,grep,util-linux,bsdutils,hostname,libc-bin bookworm root
printf 'nobody:x:65534:65534::/:/bin/sh\\nserver:x:999:999::/:/bin/sh\\n' >root/etc/passwd
printf 'nogroup:x:65534:\\nserver:x:999:\\n' >root/etc/group
rm -rf root/usr/share/locale root/usr/share/man root/usr/share/doc root/var/run root/var/lock
install -d -o 999 -g 999 root/run/server && mkdir -p root/run/lock && ln -s /run /run/lock root/var
umoci init --layout image
umoci new --image image:tools
umoci insert --image image:tools root /
rm -r root`;

/** Resolves with the folder of the OCI layout, in which Debian's bash and nginx have the tag `tools`. */
export async function buildToolsImage(): Promise<string> {
  return join(await buildInCache("tools", TOOLS_SCRIPT, [dirname(findTool("umoci", imageTools.tools))]), "image");
}

async function buildExample(name: string, programs: readonly string[]): Promise<string> {
  const directory = join(EXAMPLES_DIR, name);
  const content = createHash("sha256");
  for (const path of globSync(`${directory}/!(*.md|*.toml)`).toSorted()) content.update(readFileSync(path));
  const folders = [...programs, findTool("umoci", imageTools.tools)].map((path) => dirname(path));
  const args = [folders.join(":"), directory, content.digest("hex")];
  return join(await buildInCache(name, `PATH=$1:$PATH "$2/build" image`, args), "image");
}
