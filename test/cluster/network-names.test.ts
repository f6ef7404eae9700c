/** Real guests in a private network get their settings, and find each other by name. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { TestNode } from "#test/support/test-node.ts";

/** Prints the guest's MTU, its address, the address and the full form of its own name, and whether `db` answers by both of its names. */
const QUESTIONS = String.raw`
cat /sys/class/net/eth0/mtu
ip -4 -o address show dev eth0 | grep -o 'inet [0-9.]*' | cut -c6-
hostname -i
hostname -f
for name in db db.shop.internal; do nc $name 80 -e true && echo found; done
`;

test("the demo guest, a container image and a clone have their own address, the MTU and short names", async (context) => {
  if (!hasRoot(context)) return;
  await using lab = await createNetworkLab();
  const machine = await lab.addMachine(1);
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${machine.path}`] });
  await importDemoImage(node);
  await writeContainerImage(node.directory, ["-c", "while :; do sleep 100; done"]);
  await node.json(["image", "import", "app", `oci:${join(node.directory, "layers")}:app`]);
  await node.json(["network", "create", "shop"]);
  const create = (name: string, ...options: string[]) => node.json(["vm", "create", name, ...options, "--wait"]);
  await Promise.all([
    create("db", "--image", "demo", "--network", "shop"),
    create("app", "--image", "app", "--network", "shop"),
  ]);
  await node.json(["template", "create", "ready", "--image", "app", "--network", "shop"]);
  await create("clone", "--template", "ready");
  // The first has the name of another VM, and the second that of a service.
  await node.json(["service", "create", "queue", "--network", "shop", "--select", "app=queue", "--port", "80"]);
  await create("twin", "--image", "app", "--network", "shop", "--hostname", "app");
  await create("rabbit", "--image", "demo", "--network", "shop", "--hostname", "queue");
  await create("mail", "--template", "ready", "--hostname", "mx.example.com");
  const fullNames = {
    db: "db.shop.internal",
    app: "app.shop.internal",
    clone: "clone.shop.internal",
    twin: "app.shop.internal",
    rabbit: "queue.shop.internal",
    mail: "mx.example.com",
  };

  const addresses = new Set<string | undefined>();
  for (const [name, fullName] of Object.entries(fullNames)) {
    const { stdout, stderr } = await node.cli(["vm", "exec", name, "--", "sh", "-c", QUESTIONS]);
    const [mtu, address, ...rest] = stdout.trim().split("\n");
    assert.deepEqual([mtu, ...rest], ["1390", address, fullName, "found", "found"], `${name}: ${stderr}`);
    addresses.add(address);
  }
  assert.equal(addresses.size, 6);
  assert.equal(
    (await node.cli(["vm", "exec", "mail", "--", "sh", "-c", "cat /etc/hostname"])).stdout,
    "mx.example.com\n",
  );
});
