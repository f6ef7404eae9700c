/** Container images that are made from Debian's packages run unchanged. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { findTool } from "#process/find-tool.ts";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { buildNginxImage, buildPostgresImage } from "#test/support/example-images.ts";
import { imageTools } from "#test/support/image-files.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { TestNode } from "#test/support/test-node.ts";

const SHOP = `[[network]]
name = "shop"

[[group]]
name = "web"
image = "nginx"
network = "shop"
aliases = "shop_web"
ready_port = 80
canary = "1s"
files = ["nginx.conf:/etc/nginx/nginx.conf:ro", "html:/srv/html"]

[[vm]]
name = "client"
image = "shell"
network = "shop"`;

const configuration = (version: string): string => `events {}
http { server { listen 80; root /srv/html; location = /version { return 200 ${version}; } } }`;

test("nginx serves with a mounted configuration, gets a changed one in a release, and keeps it if the next is broken", async (context) => {
  if (!hasRoot(context)) return;
  await using lab = await createNetworkLab();
  const machine = await lab.addMachine(1);
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${machine.path}`] });
  await node.json(["image", "import", "nginx", `oci:${await buildNginxImage()}:nginx`]);
  await importShellImage(node, "shell");
  const at = (name: string): string => join(node.directory, name);
  await mkdir(at("html"), { mode: 0o755 });
  await writeFile(at("html/index.html"), "Welcome.", { mode: 0o644 });
  await writeFile(at("shop.toml"), SHOP);
  async function apply(text: string): Promise<void> {
    await writeFile(at("nginx.conf"), text);
    await node.json(["apply", "-f", at("shop.toml"), "--wait"]);
  }
  const get = (path: string) => new ContainerVm(node, "client").shell(`wget -qO- http://shop_web${path}`);

  await apply(configuration("one"));
  assert.deepEqual([await get("/"), await get("/version")], ["Welcome.", "one"]);
  await apply(configuration("two"));
  assert.equal(await get("/version"), "two");
  await assert.rejects(apply("nonsense;"), /unknown directive/);
  assert.equal(await get("/version"), "two");
});

test("PostgreSQL keeps its rows through a new image, although only the image declares its volume", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const layout = join(node.directory, "postgres");
  await cp(await buildPostgresImage(), layout, { recursive: true });
  for (const version of ["1", "2"]) {
    const settings = ["--config.volume", "/var/lib/postgresql", "--config.env", `VERSION=${version}`];
    const umoci = findTool("umoci", imageTools.tools);
    await promisify(execFile)(umoci, ["config", "--image", `${layout}:postgres`, "--tag", version, ...settings]);
    await node.json(["image", "import", `postgres-${version}`, `oci:${layout}:${version}`]);
  }
  await node.json(["secret", "create", "password", "--generate"]);
  const options = ["--secret", "POSTGRES_PASSWORD=password", "--ready-command", "pg_isready -h 127.0.0.1"];
  await node.json(["vm", "create", "db", "--image", "postgres-1", ...options, "--wait"]);
  const db = new ContainerVm(node, "db");
  await db.shell("psql -c 'create table orders as select generate_series(1, 10000) as id'");

  await node.json(["vm", "update", "db", "--image", "postgres-2"]);
  // Without a shutdown, the last rows are only in the journals of the database and of the file system.
  await node.json(["vm", "restart", "db", "--force", "--wait"]);
  assert.equal(
    await db.shell("echo $VERSION; psql -Atc 'select count(*), sum(id) from orders'"),
    "2\n10000|50005000\n",
  );
});
