/** What a steady client of real guests sees while the store, daemons or machines are away. */
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { importDemoImage } from "#test/support/demo-image.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const FLOATING = "10.77.0.50";
/** Each fault lasts longer than a lease, and for several requests at each address. */
const FAULT = { durationMs: 20_000, answers: 20 };
const ANSWERED = /^\S+( web-v1-\w+)+$/;

async function run({ node }: ClusterMachine, line: string): Promise<string> {
  const { exitCode, stdout, stderr } = await node.cli(line.split(" "), { timeoutMs: DEADLINE_MS });
  assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
  return stdout;
}

async function createWeb(cluster: TestCluster, count: number): Promise<void> {
  // The client is in the namespace of the LAN's bridge, which no fault touches.
  await cluster.network.run(0, "ip", "addr", "add", "10.77.0.200/16", "dev", "bridge");
  const first = cluster.machine(1);
  await importDemoImage(first.node);
  await run(first, "network create shop");
  await run(first, "service create web --network shop --select group=web --port 80 --check tcp --publish 0.0.0.0:8080");
  await run(first, `route create shop --host shop.example.com --service web --address ${FLOATING}`);
  await run(first, `group create web --image demo --memory 96MiB --network shop --count ${count} --wait`);
}

const startClient = (cluster: TestCluster, urls: readonly string[]) =>
  startEdgeClient(cluster.network.prefix(0), { host: "shop.example.com", urls, listsAllVms: true });
const isFailure = (line: string): boolean =>
  !ANSWERED.test(line) || (line.includes("?web") && line.split(" ").length < 3);

/** Returns the failures since the last call. */
async function takeFailures(
  context: TestContext,
  { answers }: ReturnType<typeof startClient>,
  what: string,
): Promise<readonly string[]> {
  const [count, endMs] = [answers.length + FAULT.answers, performance.now() + FAULT.durationMs];
  await waitFor(`answers ${what}`, () => answers.length >= count && performance.now() > endMs);
  const all = answers.splice(0);
  context.diagnostic(`${what}: ${all.filter(isFailure).length} of ${all.length} requests failed`);
  return all.filter(isFailure);
}

test("no request fails without a quorum or a daemon, and the last machine serves on", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const [first, second, third] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
    await createWeb(cluster, 3);
    const names = new Map((await first.vms()).map(({ name, status }) => [status?.nodeId, name]));
    const nameOn = ({ id }: ClusterMachine): string => names.get(id) ?? assert.fail(`${id} has no member`);
    const listGuests = () => Promise.all(cluster.machines.map((machine) => machine.hypervisorPids()));
    const guests = await listGuests();

    // With `?web`, the member asks its own service by name.
    const own = [`http://${cluster.network.address(1)}`, `http://${cluster.network.address(1)}:8080/?web`];
    const others = [
      `http://${FLOATING}`,
      `http://${cluster.network.address(2)}`,
      `http://${cluster.network.address(3)}:8080`,
    ];

    {
      await using client = startClient(cluster, [...own, ...others]);
      await waitFor("the floating address", () =>
        client.answers.some((line) => line.startsWith(`http://${FLOATING} web`)),
      );
      client.answers.length = 0;
      for (const machine of [second, third]) await machine.signalMember("SIGSTOP");
      assert.deepEqual(await takeFailures(context, client, "without a quorum"), []);
      assert.deepEqual(await listGuests(), guests);

      process.kill(guests[1]?.[0] ?? assert.fail(), "SIGKILL");
      await waitFor("the next guest", async () =>
        (await second.hypervisorPids()).some((pid) => !guests[1]?.includes(pid)),
      );
      const inCrash = client.answers.splice(0).filter(isFailure);
      await waitFor("its answer", () => client.answers.some((line) => line.includes(nameOn(second))));
      inCrash.push(...(await takeFailures(context, client, "after a crash without a quorum")));
      assert.ok(inCrash.length <= 1, `only the request that the member had is lost: ${inCrash.join()}`);

      for (const machine of [second, third]) await machine.signalMember("SIGCONT");
      await cluster.waitForVoters();
      const restarted = await listGuests();
      await second.killDaemon();
      const { pid } = await third.node.endpoints();
      process.kill(pid, "SIGSTOP");
      const withoutDaemons = await takeFailures(context, client, "without two daemons").finally(() =>
        process.kill(pid, "SIGCONT"),
      );
      await second.start();
      await cluster.waitForReturn(second);
      await cluster.waitForReturn(third);
      assert.deepEqual([...withoutDaemons, ...client.answers.filter(isFailure)], []);
      assert.deepEqual(await listGuests(), restarted);
    }
    const story = await run(first, "explain group web");
    assert.match(
      story,
      new RegExp(`${nameOn(second)} stopped serving on ${second.id}\\n[^]*${nameOn(second)} began to serve`),
    );
    assert.doesNotMatch(story, /othing (has )?served/);

    await Promise.all([second.crash(), third.crash()]);
    await using client = startClient(cluster, own);
    assert.deepEqual(await takeFailures(context, client, "with one machine of three"), []);
  }));

test("while the only server is off, a member serves on, and restarts when it crashes", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const [server, agent] = [cluster.machine(1), cluster.machine(2)];
    await createWeb(cluster, 2);
    const guests = await agent.hypervisorPids();
    await server.crash();
    await using client = startClient(cluster, [`http://${cluster.network.address(2)}`]);
    assert.deepEqual(await takeFailures(context, client, "without the server"), []);
    assert.deepEqual(await agent.hypervisorPids(), guests);

    process.kill(guests[0] ?? assert.fail(), "SIGKILL");
    await waitFor("the next guest", async () => (await agent.hypervisorPids()).some((pid) => !guests.includes(pid)));
    client.answers.length = 0;
    await waitFor("its answer", () => client.answers.some((line) => !isFailure(line)));
  }));

test("an agent has the image of a group before it gets a member", (context) =>
  withCluster(context, { nodes: 2, driver: "simulated" }, async (cluster) => {
    const [server, agent] = [cluster.machine(1), cluster.machine(2)];
    const filesOf = ({ node }: ClusterMachine) => readdir(join(node.dataDirectory, "images", "files"));
    await importDemoImage(server.node);
    await run(server, `node cordon ${agent.id}`);
    await run(server, "group create web --image demo --count 1 --wait");
    assert.deepEqual(await filesOf(agent), []);
    await run(server, `node uncordon ${agent.id}`);
    const wanted = (await filesOf(server)).join();
    await waitFor("the image's files", async () => (await filesOf(agent)).join() === wanted);
    assert.deepEqual(
      (await server.vms()).map(({ status }) => status?.nodeId),
      [server.id],
    );
  }));
