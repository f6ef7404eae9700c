/** A container image gets the user's files and variables, and its health check decides when it is ready. */
import assert from "node:assert/strict";
import { hash, randomBytes } from "node:crypto";
import { chmod, mkdir, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const declare = (files: readonly string[]): string => `[[vm]]
name = "app"
image = "app"
memory = "128MiB"
env_file = ".env"
disks = [{ name = "cache", size = "64MiB", persistent = true, path = "/srv/site/cache" }]
files = ${JSON.stringify(files)}`;

test("files and folders from beside the declaring file appear in the guest, and hide none of its data", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const own = [
    { name: "etc/app.conf", content: "of the image" },
    { name: "srv/site/default", content: "" },
    { name: "www", type: "2", linkName: "/srv" },
  ];
  await importShellImage(node, "app", { User: "1000", Volumes: { "/srv/site/uploads": {} } }, own);
  const at = (name: string): string => join(node.directory, name);
  const longName = `it's ${"ü".repeat(100)}`;
  // It would not fit into the free memory of the guest.
  const picture = randomBytes(60 * 2 ** 20);
  await mkdir(at("site/empty"), { recursive: true });
  await mkdir(at("site/pages"));
  await writeFile(at(`site/${longName}`), picture);
  for (let page = 0; page < 500; page++) await writeFile(at(`site/pages/${page}`), `${page}`);
  await writeFile(at("site/run.sh"), "#!/bin/sh\necho ran");
  await chmod(at("site/run.sh"), 0o750);
  await symlink("/etc/app.conf", at("site/link"));
  await writeFile(at("app.conf"), "first\r\n", { mode: 0o600 });
  await writeFile(at("long.conf"), "line\n".repeat(1000));
  await writeFile(at(".env"), '\uFEFFGREETING="good day"\r\n');
  const mounts = ["site:/www/site", "app.conf:/etc/app.conf:ro", "./long.conf:/etc/app.d/extra.conf"];
  await writeFile(at("app.toml"), declare(mounts));
  const apply = () => node.json(["apply", "-f", at("app.toml"), "--restart", "--wait"]);
  await apply();

  const vm = new ContainerVm(node, "app");
  assert.equal(await vm.shell("cd /srv/site; ./run.sh; cat link; echo $GREETING"), "ran\nfirst\r\ngood day\n");
  assert.equal(
    await vm.shell("cd /srv/site; printf '%s\\n' *"),
    `cache\nempty\n${longName}\nlink\npages\nrun.sh\nuploads\n`,
  );
  assert.equal(await vm.shell("cat /srv/site/it* | md5sum"), `${hash("md5", picture)}  -\n`);
  assert.equal(await vm.shell("stat -c '%u %a' /srv/site/run.sh /etc/app.conf"), "1000 750\n1000 600\n");
  assert.equal(
    await vm.shell("cat /srv/site/pages/499; wc -l </etc/app.d/extra.conf; ls /.blixard/files"),
    "4991000\n",
  );
  assert.match(await vm.shell("(echo >>/etc/app.conf) 2>&1; echo >>/etc/app.d/extra.conf"), /Read-only/);
  await vm.shell("cd /srv/site; echo kept | tee cache/file uploads/file scratch", "--user", "root");

  await writeFile(at("site/run.sh"), "#!/bin/sh\necho ran again");
  await rm(at("site/link"));
  await writeFile(at("app.toml"), declare(mounts.slice(0, 1)));
  const { stdout: plan } = await node.cli(["diff", "-f", at("app.toml")]);
  assert.match(plan, /files: \/www\/site\/run\.sh: other content, 18 → 24 bytes \(at the next start\)/);
  assert.match(plan, /files: \/etc\/app\.conf is removed/);
  await apply();
  const after = "cd /srv/site; ./run.sh; cat cache/file uploads/file /etc/app.conf; ls /etc/app.d; [ ! -e scratch ]";
  assert.equal(await vm.shell(after), "ran again\nkept\nkept\nof the image");
});

test("the health check of an image decides when its VM is ready, says why it fails, and never ends it", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const check = '[ ! -e /tmp/hang ] || sleep 1000; [ -e /tmp/well ] || { echo "no luck with $PASSWORD"; exit 3; }';
  const Cmd = ["sh", "-c", "trap exit TERM; httpd -p 8080; while :; do sleep 1; done"];
  await importShellImage(node, "app", { Cmd, Healthcheck: { Test: ["CMD-SHELL", check], Timeout: 5e9 } });
  await node.json(["secret", "create", "password", "--generate"]);
  const options = ["--image", "app", "--memory", "128MiB", "--secret", "PASSWORD=password", "--wait"];
  const created = await node.cli(["vm", "create", "app", ...options, "--boot-timeout", "1s"]);
  assert.match(created.stderr, /app is not ready[^]*keeps running/);

  const shows = (pattern: RegExp) => async () => pattern.test((await node.cli(["vm", "get", "app"])).stdout);
  await waitFor(
    "the cause",
    shows(/check fails with exit code 3 \(no luck with \*{40}\); the guest listens at port 8080/),
  );
  const vm = new ContainerVm(node, "app");
  await vm.shell("touch /tmp/hang");
  await vm.awaitOutput(/health check fails: it was killed after its timeout of 5 s/);
  await vm.shell("touch /tmp/well; rm /tmp/hang");
  await waitFor("it is ready", async () => /running/i.test((await vm.status()).state));
  assert.equal((await vm.status()).lastExit, undefined);

  await node.json(["vm", "create", "worker", ...options, "--ready-command", "true"]);
});
