/** A steady client reaches real guests through the routes and published ports of three nodes, while everything changes. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { proxyProgramDirOf } from "#network/proxy/proxy-status.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { endProcess } from "#process/kill-ladder.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

const HOST = "shop.example.com";
const FLOATING = "10.77.0.50";

test("no request is lost when members, routes, certificates and daemons change, and the proxy needs no quorum", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const first = cluster.machine(1);
    async function blixard(line: string): Promise<string> {
      const { exitCode, stdout, stderr } = await first.node.cli(line.split(" "), { timeoutMs: 300_000 });
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    }
    const authority = await makeCertificate();
    async function writeCertificate(): Promise<string> {
      const { chainPem, keyPem } = await makeCertificate({ names: [HOST], issuer: authority });
      const [chain, key] = [join(first.node.directory, "chain.pem"), join(first.node.directory, "key.pem")];
      await Promise.all([writeFile(chain, chainPem), writeFile(key, keyPem, { mode: 0o600 })]);
      return `--chain-file ${chain} --key-file ${key}`;
    }
    const createVm = (name: string) =>
      blixard(
        `vm create ${name} --image demo --memory 96MiB --network shop --label app=web --on-node-loss hold --wait`,
      );
    const machineOf = async (vmName: string) =>
      cluster.machineOf((await first.vms()).find(({ name }) => name === vmName)?.status?.nodeId ?? "");
    const service = "--network shop --select app=web --port 80";

    await importDemoImage(first.node);
    await blixard("network create shop");
    await blixard(`service create web ${service} --publish 0.0.0.0:8080`);
    await blixard(`certificate create shop ${await writeCertificate()}`);
    await blixard(`route create shop --host ${HOST} --service web --certificate shop --address ${FLOATING}`);
    await createVm("web-1");
    const addresses = cluster.machines.map(({ number }) => cluster.network.address(number));
    const urls = [...addresses.map((address) => `https://${address}`), `http://${addresses[1]}:8080`];
    const target = { host: HOST, authorityPem: authority.pem };
    await using client = startEdgeClient(cluster.network.prefix(1), { ...target, urls });
    await client.hears("web-1");
    client.answers.length = 0;

    async function step(what: string, vmName: string, change: () => Promise<unknown>): Promise<void> {
      await change();
      await client.hears(vmName);
      assert.deepEqual(
        client.answers.filter((line) => !/ web-\d$/.test(line)),
        [],
        what,
      );
      context.diagnostic(`${what}: ${client.answers.length} answers so far`);
    }
    await step("a member joins", "web-2", () => createVm("web-2"));
    // On a busy machine, a restart outlasts the node's lease, and its guest leaves the service meanwhile.
    if ((await machineOf("web-1")) === (await machineOf("web-2"))) await blixard("vm migrate web-2 --wait");
    for (const machine of cluster.machines) {
      const proxy = await findProxy(machine);
      await step(`the daemon of ${machine.id} is killed`, "web-2", async () => {
        await machine.killDaemon();
        await machine.start();
        await cluster.waitForReturn(machine);
        await cluster.waitForVoters();
        await client.hears("web-1");
      });
      assert.deepEqual(await findProxy(machine), proxy);
    }
    await step("a member stops", "web-2", () => blixard("vm stop web-1 --wait"));
    await step("the certificate is replaced", "web-2", async () =>
      blixard(`certificate update shop ${await writeCertificate()}`),
    );
    await step("the route moves to a new service", "web-2", async () => {
      await blixard(`service create next ${service}`);
      await waitFor("its member", async () => /Serving +1 of/.test(await blixard("service get next")));
      await blixard("route update shop --service next");
    });

    const [victim = assert.fail()] = cluster.others(await machineOf("web-2"));
    for (const machine of cluster.others(victim)) await machine.signalMember("SIGSTOP");
    await victim.killDaemon();
    await endProcess((await findProxy(victim)) ?? assert.fail(), { graceMs: 0 });
    {
      await using ofFloating = startEdgeClient(cluster.network.prefix(1), { ...target, urls: [`https://${FLOATING}`] });
      await ofFloating.hears("web-2");
    }
    const restarted = victim.start();
    await client.hears("web-2");
    for (const machine of cluster.others(victim)) await machine.signalMember("SIGCONT");
    await restarted;
    await cluster.waitForVoters();

    for (const object of ["route delete shop", "service delete web"]) await blixard(object);
    for (const machine of cluster.machines) await waitFor("the proxy's end", async () => !(await findProxy(machine)));
  }));

async function findProxy({ node }: ClusterMachine) {
  return findServing(proxyProgramDirOf(await node.runDirectory()))?.identity;
}
