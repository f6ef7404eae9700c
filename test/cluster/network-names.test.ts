/** Real guests in a private network get their settings, and find each other by name. */
import assert from "node:assert/strict";
import { mkdtempDisposable, rename, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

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

/** Runs a command with its own /etc, whose changes go to a file system in memory. */
const WITH_OWN_ETC = `mount -t tmpfs none "$0" && mkdir "$0/upper" "$0/work" &&
mount -t overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" none /etc && exec "$@"`;

test("guests with egress resolve what their host resolves, and reach their own published service", async (context) => {
  if (!hasRoot(context)) return;
  await using lab = await createNetworkLab();
  await using layers = await mkdtempDisposable(join(tmpdir(), "blixard-etc-"));
  const [machine, silent, server] = [await lab.addMachine(1), await lab.addMachine(2), await lab.addMachine(3)];
  const names = { "wiki.eu.corp.example": ["198.51.100.7"], "mail.new.example": ["198.51.100.8"] };
  await silent.call("serveDns", { address: silent.address, otherwise: "silent" });
  await server.call("serveDns", { address: server.address, names });
  await machine.call("serveDns", { address: "::1", names });
  const prefix = ["nsenter", `--net=${machine.path}`, "unshare", "--mount", "sh", "-c", WITH_OWN_ETC, layers.path];
  await using node = await TestNode.start({ prefix });
  const etc = join(`/proc/${node.daemonPid}`, "root", "etc");
  assert.notEqual((await stat(etc)).dev, (await stat("/etc")).dev, "the node has its own /etc");
  async function setResolver(text: string): Promise<void> {
    const path = join(etc, "resolv.conf");
    await writeFile(`${path}.new`, text);
    await rename(`${path}.new`, path);
  }
  await setResolver(`nameserver ${silent.address}\nnameserver ${server.address}\nsearch corp.example\n`);
  await importDemoImage(node);
  await writeContainerImage(node.directory, ["-c", "while :; do sleep 100; done"]);
  const run = (line: string) => node.json(line.split(" "));
  await run(`image import app oci:${join(node.directory, "layers")}:app`);
  await run("network create shop --egress --range 10.9.0.0/24");
  await run("service create site --network shop --select app=web --port 80 --publish 0.0.0.0:88 --address 192.0.2.50");
  await Promise.all([
    run("vm create web --image demo --network shop --address 10.9.0.5 --ready-port 80 --label app=web --wait"),
    run("vm create alone --image app --egress --wait"),
    run("template create ready --image demo --network shop"),
    run("template create closed --image demo --network user"),
  ]);
  const clones = ["clone --template ready", "sealed --template closed", "opened --template closed --egress"];
  await Promise.all(clones.map((words) => run(`vm create ${words} --wait`)));
  const exec = async (vm: string, script: string) =>
    (await node.cli(["vm", "exec", vm, "--", "sh", "-c", `${script} 2>&1`])).stdout;
  // ping prints the address that the C library has found. The rest explains a failure.
  const lookUp = (vm: string, name: string) => exec(vm, `hostname; cat /etc/resolv.conf; ping -c 1 -W 1 ${name}`);
  const guests = ["web", "alone", "clone", "opened"];

  assert.match(await exec("web", "ip address show dev eth0"), /inet 10\.9\.0\.5\//);
  for (const vm of guests) assert.match(await lookUp(vm, "wiki.eu"), /198\.51\.100\.7/);
  assert.match(await exec("sealed", "nslookup wiki.example"), /refused/);
  await setResolver("nameserver ::1\nsearch new.example\n");
  for (const vm of guests)
    await waitFor(`a new name in ${vm}`, async () => (await lookUp(vm, "mail.new.example")).includes("198.51.100.8"));
  assert.equal((await node.cli(["network", "check", "shop"])).exitCode, 0);
  for (const address of ["192.0.2.50", machine.address]) {
    assert.match(await exec("web", `wget -S -O /dev/null http://${address}:88/`), /200 OK/);
    assert.match((await node.cli(["explain", "connection", "web", `${address}:88`])).stdout, /^web can reach/);
  }
  assert.match(await exec("alone", "wget -S -O /dev/null http://192.0.2.50:88/"), /200 OK/);
  assert.match(await exec("alone", "nc -w 30 192.0.2.50 89"), /refused|unreachable/);
  await setResolver(`nameserver ${silent.address}\n`);
  await waitFor("the problem", async () => (await node.cli(["network", "check", "shop"])).exitCode === 1);
});
