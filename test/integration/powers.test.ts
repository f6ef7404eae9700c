/** What a project takes from the hosts needs a right on every path, and has bounds that no right lifts. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { aTunnel } from "#test/support/network-api.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { anImage, aRegistration, aReportOrder, aSavedMachine, aSpec, aStatus } from "#test/support/store-fixtures.ts";

const SERVICE = "--network shop --select app=web --port 80";

/** `admin` and `eve` work in the project shop, which has a network. `eve` has no rights. */
async function startShop(context: TestContext) {
  const scene = await startProjects(context);
  async function register(node: Partial<NodeRegistration>): Promise<void> {
    const registration = aRegistration({ tunnel: aTunnel({ address: "10.0.0.1", port: 7001 }), ...node });
    const { revision } = await scene.api.nodes.register({ registration, instanceId: "first", leaseTtlMs: 600_000 });
    await scene.api.cache.waitForRevision(revision);
  }
  const admin = {
    run: (command: string) => scene.owner.run(`${command} --project shop`),
    fail: (command: string) => scene.owner.fail(`${command} --project shop`),
  };
  await register({});
  await scene.owner.run("project create shop");
  await scene.addImage("shop", "demo");
  await admin.run("network create shop");
  async function fileWith(lines: string): Promise<string> {
    const path = join(scene.api.directory, "shop.toml");
    await writeFile(path, `default_project = "shop"\n${lines}\n`);
    return path;
  }
  return { scene, admin, register, fileWith, eve: await scene.logIn("eve", "--role admin --project shop") };
}

test("nobody can publish a port that any node needs, or take a node's address", async (context) => {
  const { admin, register, fileWith, scene } = await startShop(context);
  await admin.run("vm create early --image demo --publish 7102:80");
  await admin.run(`service create early ${SERVICE} --publish 17500`);
  const ownPorts = [
    { protocol: "tcp", first: 7102, last: 7102, purpose: "the store" },
    { protocol: "tcp", first: 17_000, last: 17_999, purpose: "copies of disks" },
    { protocol: "udp", first: 7101, last: 7102, purpose: "tunnels" },
  ] as const;
  await register({ id: "node-2", server: false, ownPorts, addresses: ["10.0.0.2", "192.168.5.2"] });
  for (const command of [
    "vm create web --image demo --publish 7001:80",
    "vm create web --image demo --publish 0.0.0.0:17999:80",
    "vm create web --image demo --publish 7101:80/udp",
    "vm update early --publish 17000:80",
    `service create web ${SERVICE} --publish 0.0.0.0:7102`,
    `service create web ${SERVICE} --publish 7101 --protocol udp`,
    "service create web --network shop --select app=web --port 7102 --address 10.0.0.50",
    "service update early --publish 7001",
  ])
    assert.match(await admin.fail(command), /is reserved for/, command);
  const file = await fileWith('[[vm]]\nname = "web"\nimage = "demo"\npublish = ["7001:80"]');
  assert.match(await scene.owner.fail(`apply -f ${file}`), /7001\/tcp is reserved for the API/);
  assert.match(await admin.fail(`service create web ${SERVICE} --address 192.168.5.2`), /a node has this address/);

  await admin.run("vm create other --image demo --publish 7101:80");
  // They had their ports before the node joined.
  await admin.run("vm update early --vcpus 2");
  await admin.run("service update early --check tcp");
  await admin.run("service delete early");
});

test("a route needs a right for each new host name and address, and none for other changes", async (context) => {
  const { admin, eve } = await startShop(context);
  await eve.run(`service create web ${SERVICE}`);
  const create = "route create shop --host shop.test --service web";
  assert.match(await eve.fail(create), /needs the right host-names/);
  await admin.run(create);
  await eve.run("route update shop --path /api --timeout 5s");
  assert.match(await eve.fail("route update shop --host *.shop.test"), /needs the right host-names/);
  assert.match(await eve.fail("route update shop --address 10.0.0.50"), /needs the right host-ports/);
});

test("a change of a service needs the right for ports only if it takes another port", async (context) => {
  const { admin, eve } = await startShop(context);
  await admin.run(`service create web ${SERVICE} --publish 8080`);
  await admin.run(`service create float ${SERVICE} --address 10.0.0.50`);
  for (const change of ["web --publish 8081", "web --publish 0.0.0.0:8080", "web --protocol udp", "float --port 22"])
    assert.match(await eve.fail(`service update ${change}`), /needs the right host-ports/, change);
  for (const change of ["web --check tcp", "web --port 81", "float --target-port 81", "web --reset publish"])
    await eve.run(`service update ${change}`);
});

test("private ranges need a right, and an operator can only narrow those that an admin has given", async (context) => {
  const { admin, eve, scene } = await startShop(context);
  const needsRight = /needs the right private-ranges/;
  await eve.run("vm create web --image demo --egress");
  await eve.run("network update shop --egress");
  for (const command of ["vm create db --image demo", "network create back"])
    assert.match(await eve.fail(`${command} --egress-range 10.1.0.0/16`), needsRight);
  for (const update of ["vm update web", "network update shop"]) {
    assert.match(await eve.fail(`${update} --egress-range 10.1.0.0/16`), needsRight);
    await admin.run(`${update} --egress-range 10.1.0.0/16`);
    assert.match(await eve.fail(`${update} --egress-range 10.0.0.0/8`), needsRight);
    await eve.run(`${update} --egress-range 10.1.2.3`);
    assert.match(await admin.fail(`${update} --egress-range 169.254.169.254`), /has no private address/);
  }
  assert.match(await eve.run("vm get web"), /with egress, also to 10\.1\.2\.3\/32/);
  assert.match(await eve.run("export"), /egress_ranges = \["10\.1\.2\.3\/32"\][^]*egress_ranges/);
  await eve.run("vm update web --egress-range none");
  assert.doesNotMatch(await eve.run("vm get web"), /also to/);
  await scene.owner.run("access create eve --role operator --project shop --allow private-ranges");
  await eve.run("vm update web --egress-range 0.0.0.0/0");
});

test("nested guests need a right, however the VM gets its processor", async (context) => {
  const { admin, eve, scene, fileWith } = await startShop(context);
  const spec = aSpec({ cpu: "host,+svm" });
  await scene.addImage("shop", "saved", { guest: { machine: aSavedMachine(), bootMs: 1, spec, fromImage: false } });
  const description = { project: "shop", vmName: "left", spec, imageDigest: anImage().digest };
  const orphan = aStatus({ state: "stopped", orphan: { description, diskBytes: 1 } });
  await scene.api.cache.waitForRevision(
    (await createStatusRepository(scene.api.store).report(orphan, aReportOrder())) ?? 0n,
  );
  await eve.run("vm create web --image demo --cpu host");
  for (const command of [
    "vm create lab --image demo --cpu host,+vmx",
    "vm create lab --image demo --cpu EPYC-Rome,+npt,+svm",
    "vm create lab --template saved",
    "vm update web --cpu host,+svm",
    "trash restore left",
  ])
    assert.match(await eve.fail(command), /needs the right nested-guests/, command);
  for (const kind of ["vm", "template"]) {
    const file = await fileWith(`[[${kind}]]\nname = "lab"\nimage = "demo"\ncpu = "host,+svm"`);
    assert.match(await eve.fail(`apply -f ${file}`), /nested-guests|guests of their own/, kind);
  }
  await admin.run("vm update web --cpu host,+svm");
  await eve.run("vm update web --vcpus 2");
});
