/** A real guest that may reach the LAN of its nodes, on a real cluster with one server and one worker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { succeeds } from "#base/waiting.ts";
import { findTool } from "#process/find-tool.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { testTools } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const REFUSED = /^nc: .*(?:refused|unreachable)/m;

test("no guest gets or reaches a port of a node, also at a new address and without a server", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const [server, worker, { network }] = [cluster.machine(1), cluster.machine(2), cluster];
    const run = (line: string) => server.node.cli(line.split(" "));
    await importDemoImage(server.node);
    for (const port of ["7001:80", "7002:80", "17000:80", "7001:80/udp"])
      assert.match((await run(`vm create thief --image demo --publish ${port}`)).stderr, /is reserved for/, port);

    await run("node cordon node-1");
    const created = await run("vm create web --image demo --memory 96MiB --egress-range 10.77.0.0/16 --wait");
    assert.equal(created.exitCode, 0, created.stderr);
    const connect = async () => (await run(`vm exec web -- nc -w 30 ${network.address(1)} 7001`)).stderr;
    assert.match(await connect(), REFUSED);

    const nft = findTool("nft", testTools);
    const isInRules = (text: string) => () =>
      succeeds(network.run(2, "sh", "-c", `${nft} list table inet blixard_egress | grep -qw ${text}`));
    await network.run(1, "ip", "address", "add", "10.77.0.200/16", "dev", "eth0");
    await waitFor("the worker to close the server's new address", isInRules("10.77.0.200"));

    await Promise.all([server.killDaemon(), worker.killDaemon()]);
    await network.run(2, nft, "flush ruleset");
    const started = worker.start();
    await waitFor("the worker to close the server's addresses again", isInRules("10.77.0.200"));
    await waitFor("the guest to have its range again", isInRules("10.77.0.0/16"));
    await Promise.all([server.start(), started]);
    await waitFor("the guest to be refused", async () => REFUSED.test(await connect()));
  }));
