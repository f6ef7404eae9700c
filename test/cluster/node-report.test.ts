/** `blixard node report` on a node that is not a server, and on a server without a majority. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { join } from "node:path";
import { writeReport } from "#test/support/node-report.ts";
import { runCli } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

test("an agent's report says what only a login can add, and a server without a majority reports its old state", (context) =>
  withCluster(context, { nodes: 4, driver: "simulated" }, async (cluster) => {
    const [server, ...lost] = await cluster.servers();
    const agent = cluster.machines.find((machine) => machine !== server && !lost.includes(machine));
    assert.ok(server !== undefined && agent !== undefined);
    await server.node.importDisk("disk");
    await server.node.json(["vm", "create", "web", "--image", "disk", "--wait"]);

    const ofAgent = await writeReport(agent.node, [], { prefix: cluster.network.prefix(agent.number) });
    assert.match(await ofAgent.read("state/nodes.jsonl"), /node-4/);
    assert.match(await ofAgent.read("doctor/telemetry.jsonl"), /"diagnosis"/);
    assert.match(await ofAgent.read("metrics.txt"), /^blixard_/m);
    assert.match(ofAgent.missing, /state\/vms\.jsonl \(missing\).*\n.*is not a server/);

    const laptop = {
      prefix: cluster.network.prefix(agent.number),
      environment: { XDG_CONFIG_HOME: join(agent.node.directory, "login") },
    };
    const { stdout: token } = await server.node.cli(["cluster", "token", "create", "--role", "viewer"]);
    assert.equal((await runCli(["login", token.trim(), "--context", "ours"], laptop)).exitCode, 0);
    const withLogin = await writeReport(agent.node, ["--context", "ours"], laptop);
    assert.match(await withLogin.read("state/vms.jsonl"), /"name":"web"/);
    assert.doesNotMatch(withLogin.missing, /state\/|events\/|traces/);

    for (const machine of lost) await machine.crash();
    await waitFor("the server to notice", async () => /majority/.test((await server.node.cli(["vm", "list"])).stderr));
    const alone = await writeReport(server.node, ["--timeout", "20s"], {
      prefix: cluster.network.prefix(server.number),
    });
    context.diagnostic(alone.missing);
    for (const text of [alone.missing, alone.stderr]) assert.match(text, /cannot reach a majority of the servers/);
    assert.match(await alone.read("state/vms.jsonl"), /"name":"web"/);
    assert.match(await alone.read("logs/etcd.log"), /election/);
  }));
