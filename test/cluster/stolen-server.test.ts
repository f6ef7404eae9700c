/** After `cluster replace-authorities`, the keys on a stolen server are worth nothing. Guests do not notice it. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { openContextFiles } from "#cli/client/contexts.ts";
import { runCli } from "#cli/run-cli.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { hasPrivateKey } from "#model/access/authority.ts";
import { connect } from "#sdk/main.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isLost, keepsGuests } from "./support/healthy-guests.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";
import {
  ask,
  forge,
  type Identity,
  joinNetwork,
  openWatch,
  pose,
  privateKeysOf,
  readAuthorities,
} from "./support/thief.ts";

const REPLACE = ["cluster", "replace-authorities", "--yes"];

/** Each user has a laptop. */
function laptopOf(name: string, { node }: ClusterMachine) {
  const environment = { XDG_CONFIG_HOME: join(node.directory, name) };
  async function run(...words: string[]) {
    const io = new FakeCliIo({ environment });
    return { exitCode: await runCli(words, io), text: io.output + io.errors };
  }
  async function succeed(...words: string[]): Promise<string> {
    const { exitCode, text } = await run(...words);
    assert.equal(exitCode, 0, text);
    return text;
  }
  const files = openContextFiles(environment);
  return { environment, run, succeed, files, trust: async () => files.readTrust(await files.current()) };
}

async function tokenFor(name: string, { node }: ClusterMachine): Promise<string> {
  return (await node.json<{ secret: string }>(["access", "create", name, "--role", "admin"])).secret;
}

async function logIn(name: string, machine: ClusterMachine) {
  const laptop = laptopOf(name, machine);
  await laptop.succeed("login", await tokenFor(name, machine));
  return laptop;
}

const at = (address: string, token: string): string => token.replace(/@.*/, `@${address}`);
const authoritiesOn = (machine: ClusterMachine) => machine.client(ClusterService).getAuthorities({});

async function identityOf({ node }: ClusterMachine): Promise<Identity> {
  const pem = await readFile(join(node.dataDirectory, "trust", "node.pem"), "utf8");
  return { key: pem, cert: pem };
}

/** Runs `work` while each machine has a guest that it would end if it lost its lease. */
async function withGuests(machines: readonly ClusterMachine[], work: () => Promise<void>): Promise<void> {
  const [first] = machines;
  assert.ok(first !== undefined);
  await first.node.importDisk("demo");
  for (const { id } of machines)
    await first.node.json(["vm", "create", `on-${id}`, "--image", "demo", "--constraint", `machine=${id}`, "--wait"]);
  const guests = async () =>
    (await first.vms()).map(({ status }) => [status?.state, status?.stateTime, status?.startTime]);
  const before = await guests();
  await keepsGuests(machines, work);
  assert.deepEqual(await guests(), before, "no guest has stopped or was lost");
}

test("a stolen server is locked out, also if the leader fails meanwhile", (context) =>
  withCluster(context, { nodes: 5, driver: "simulated" }, async (cluster) => {
    await using _network = await joinNetwork(cluster);
    const leader = await cluster.leader();
    const servers = await cluster.servers();
    const [witness, stolen] = servers.filter((server) => server !== leader);
    assert.ok(witness !== undefined && stolen !== undefined);
    const rest = cluster.others(stolen);
    const urlOf = ({ number }: ClusterMachine, port: number): string =>
      `https://${cluster.network.address(number)}:${port}`;
    const [ada, bob, program] = [await logIn("ada", witness), await logIn("bob", stolen), await logIn("ci", witness)];
    const oldToken = await tokenFor("eve", witness);

    const { clusterId } = await stolen.status();
    const loot = await readAuthorities(stolen);
    const asPeer = await forge(loot.peers.find(hasPrivateKey), clusterId, witness.id);
    const asNode = await forge(loot.nodes[0], clusterId, witness.id);
    using machine = await pose(await identityOf(stolen));
    using impostor = await pose(asNode);
    const openStores = async (): Promise<number> => {
      const answers = await Promise.all(rest.map((each) => ask(`${urlOf(each, 7002)}/version`, asPeer)));
      return answers.filter((answer) => answer !== undefined).length;
    };
    await stolen.crash();
    await isLost(cluster, stolen, [witness]);
    assert.match(await ada.succeed("node", "remove", stolen.id, "--force"), /replace-authorities.*stolen-machine\.md/);
    assert.match(await ada.succeed("cluster", "status"), new RegExp(`${stolen.id} was a server`));
    assert.ok((await openStores()) >= 2, "the removal alone does not close the store");

    // Before the replacement, a new token goes only to the server that has created it.
    const eve = laptopOf("eve", witness);
    assert.match((await eve.run("login", at(impostor.address, await tokenFor("eve", witness)))).text, /was not sent/);
    await eve.succeed("login", await tokenFor("eve", witness));
    // A laptop that has been in contact refuses the removed machine.
    const login = await ada.files.read(await ada.files.current());
    await ada.files.setServers(login, [machine.address, ...login.servers]);
    await ada.succeed("vm", "list");
    assert.equal(machine.receivedBytes() + impostor.receivedBytes(), 0);

    // The key is right, and only the authority will be old.
    const honest = await identityOf(witness);
    const renew = (each: ClusterMachine, identity: Identity) =>
      ask(`${urlOf(each, 7001)}/blixard.node.v1.MembershipService/Renew`, identity, "{}");
    assert.match((await renew(witness, honest)) ?? "", /^400 .*request is not valid/);
    const { certificatePem: cert, privateKeyPem } = await bob.trust();
    const stream = await openWatch(urlOf(witness, 7001), { cert, key: privateKeyPem.reveal() });
    context.mock.property(process, "env", { ...process.env, ...program.environment });
    await using sdk = await connect();
    await assert.rejects(sdk.getVm("missing"), { code: "VM_NOT_FOUND" });

    // Simulated guests end with their daemon, so the leader has none.
    await withGuests(
      rest.filter((each) => each !== leader),
      async () => {
        assert.ok(!stream.destroyed);
        await leader.node.json(REPLACE);
        const waiting = ada.run(...REPLACE, "--wait");
        assert.match((await eve.run("access", "create", "mallory", "--role", "admin")).text, /no token is created/);
        await waitFor("the second step", async () => (await authoritiesOn(witness)).step >= 2);
        await leader.killDaemon();
        await waitFor("another leader", async () => ![leader.id, ""].includes((await witness.status()).leaderNodeId));
        await leader.start();
        await waitFor("the end of the replacement", async () => {
          const stored = await readAuthorities(witness).catch(() => undefined);
          if (stored === undefined) return false;
          const hasNewKey = privateKeysOf(stored).some((key) => !privateKeysOf(loot).includes(key));
          if (hasNewKey) assert.equal(await openStores(), 0, "the thief can read a new key");
          assert.doesNotMatch((await renew(witness, asNode)) ?? "", /^[24]00/, "the thief may ask for a certificate");
          return stored.replacement === undefined;
        });
        const { exitCode, text } = await waiting;
        assert.equal(exitCode, 0, text);
        assert.match(text, /complete since/);
      },
    );

    const now = await readAuthorities(witness);
    assert.equal(new Set([...privateKeysOf(now), ...privateKeysOf(loot)]).size, 4);
    const newPeer = await forge(now.peers.find(hasPrivateKey), clusterId, witness.id);
    const answers = await Promise.all(rest.map((each) => ask(`${urlOf(each, 7002)}/version`, newPeer)));
    assert.equal(answers.filter((answer) => answer?.startsWith("200")).length, 3, "three stores listen");
    assert.equal(await openStores(), 0);
    for (const each of rest)
      for (const identity of [asNode, honest]) assert.match((await renew(each, identity)) ?? "", /^401 /);
    await waitFor("the stream with an old certificate to end", () => stream.destroyed);
    assert.doesNotMatch(await ada.succeed("cluster", "status"), /was a server/);

    assert.match((await eve.run("login", oldToken)).text, /was not sent/);
    assert.match((await eve.run("login", at(impostor.address, await tokenFor("eve", witness)))).text, /was not sent/);
    await assert.rejects(sdk.getVm("missing"), { code: "VM_NOT_FOUND" });
    assert.deepEqual((await authoritiesOn(witness)).pendingUsers, ["bob", "eve"]);
    assert.match(await bob.succeed("vm", "list"), /has replaced its certificate authority/);
    for (const laptop of [ada, bob, program]) {
      assert.equal((await laptop.trust()).authoritiesPem.trim(), now.nodes[0]?.certificatePem.trim());
      const known = await laptop.files.read(await laptop.files.current());
      await laptop.files.setServers(known, [impostor.address, ...known.servers]);
      await laptop.succeed("vm", "list");
    }
    assert.deepEqual((await authoritiesOn(witness)).pendingUsers, ["eve"]);
    assert.equal(machine.receivedBytes() + impostor.receivedBytes(), 0);

    // The machine is found again, and returns with the member that it had.
    await stolen.start(["--join", await witness.node.invite()]);
    await cluster.waitForReturn(stolen);
    assert.equal(await ask(`${urlOf(stolen, 7002)}/version`, asPeer), undefined);
  }));

test("a single server replaces its authorities, and a node that was off returns with a token", (context) =>
  withCluster(context, { nodes: 2, driver: "simulated" }, async (cluster) => {
    await using _network = await joinNetwork(cluster);
    const [server, worker] = [cluster.machine(1), cluster.machine(2)];
    const [away, revoked] = [await logIn("away", server), await logIn("revoked", server)];
    await withGuests(cluster.machines, async () => void (await worker.node.json([...REPLACE, "--wait"])));

    await worker.crash();
    await server.node.json([...REPLACE, "--wait"]);
    assert.deepEqual((await authoritiesOn(server)).missedNodes, [worker.id]);
    const starting = assert.rejects(worker.start());
    await waitFor("the node to say what it needs", () =>
      /cannot register.*--role node --name NODE/.test(worker.node.output),
    );
    await worker.node.endDaemon();
    await starting;
    const { secret } = await server.node.json<{ secret: string }>([
      "cluster",
      "token",
      "create",
      "--role",
      "node",
      "--name",
      worker.id,
    ]);
    await worker.start(["--join", secret]);
    await cluster.waitForReturn(worker);

    await server.node.json(["access", "revoke", "revoked"]);
    assert.match((await revoked.run("vm", "list")).text, /could not move/);
    assert.match(await away.succeed("vm", "list"), /has replaced its certificate authority/, "it has missed two");
  }));
