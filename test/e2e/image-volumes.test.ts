/** The folders that a container image declares with `VOLUME` stay with a VM whose image changes. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("the data in an image's volumes follows its VM to a new image, and back when that one fails", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const files = (version: string) => [
    { name: "version", content: version },
    { name: "var/data/seed", content: version },
    { name: "srv/old/page", content: version },
    { name: "link", type: "2", linkName: "/var" },
  ];
  const Volumes = { "/link/data/": {}, "/it's mine": {} };
  await importShellImage(node, "one", { Volumes: { ...Volumes, "/srv/old": {} } }, files("1"));
  await importShellImage(node, "two", { Volumes }, files("2"));
  const Cmd = ["sh", "-c", "echo 3 >>/var/data/rows; exit 1"];
  await importShellImage(node, "broken", { Volumes, Cmd }, files("3"));
  const run = async (script: string): Promise<string> =>
    (await node.cli(["vm", "exec", "db", "--", "sh", "-c", script])).stdout;

  await node.json(["vm", "create", "db", "--image", "one", "--wait"]);
  await run(`cd /var/data; echo 1 >rows; ln rows same; chown 7:8 . rows; chmod 700 .; rm seed
    echo mine >"/it's mine/file"; echo written >/srv/old/page; echo lost >/other`);
  // The node must keep the image of a stopped VM's root disk, although the cluster lets it go.
  await node.json(["vm", "stop", "db", "--wait"]);
  await node.json(["vm", "update", "db", "--image", "two"]);
  await node.json(["image", "delete", "one"]);
  await node.json(["vm", "start", "db", "--wait"]);
  assert.equal(await run("cat /version /other; ls /var/data"), "2rows\nsame\n");
  assert.equal(await run("cd /var/data; stat -c '%u:%g %a' .; stat -c '%u %h' rows"), "7:8 700\n7 2\n");
  assert.equal(await run(`cat "/it's mine/file"`), "mine\n");
  assert.equal(await run("cat /srv/old/page /.blixard/former-volumes/srv/old/page"), "2written\n");

  await run("echo 2 >>/var/data/rows");
  const hasProved = async (): Promise<boolean> =>
    !(await node.cli(["vm", "get", "db", "-o", "json"])).stdout.includes('"proving"');
  await waitFor("the new image has proved itself", hasProved);
  await node.json(["vm", "update", "db", "--image", "broken"]);
  await node.cli(["vm", "restart", "db"]);
  const hasReturned = async (): Promise<boolean> => (await run("cat /version /var/data/rows")).startsWith("21\n2\n3\n");
  await waitFor("the earlier image runs with all rows", hasReturned);
});

test("a further program keeps its volumes, has its own files, and is ready by its own health check", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const script = "until [ -e /dev/shm/checked ]; do sleep 1; done; cat /etc/row >>/data/rows; touch /dev/shm/warm";
  const Cmd = ["sh", "-c", `${script}; sleep 1000`];
  const Healthcheck = { Test: ["CMD-SHELL", "ls /dev/shm/warm || ! touch /dev/shm/checked"], Interval: 1e9 };
  for (const name of ["one", "two"])
    await importShellImage(node, name, { Cmd, Healthcheck, Volumes: { "/data": {} } }, [
      { name: "version", content: name },
    ]);
  const row = join(node.directory, "row");
  await writeFile(row, "row\n");
  const vm = new ContainerVm(node, "app");

  const options = ["--image", "one", "--ready-command", "true", "--program", `db --mount ${row}:/etc/row`, "--wait"];
  const created = await node.cli(["vm", "create", "app", ...options, "--", "sh", "-c", "sleep 1000"]);
  assert.equal(created.exitCode, 0, created.stderr + (await vm.output()));
  assert.equal(await vm.shell("cat /data/rows", "--program", "db"), "row\n");
  assert.match(await vm.output(), /db.*health check fails: ls: .*warm/);
  await node.json(["vm", "update", "app", "--image", "two"]);
  await node.json(["vm", "restart", "app", "--wait"]);
  assert.equal(await vm.shell("cat /version; test ! -e /etc/row"), "two");
  assert.equal(await vm.shell("cat /data/rows", "--program", "db"), "row\nrow\n");
});
