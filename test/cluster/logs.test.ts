/** `blixard logs` with real guests on a server and an agent, and without any OTLP destination. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

interface Entry {
  readonly time: string;
  readonly vmName: string;
  readonly text: string;
}

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
/** The first line break ends the prompt of the console. */
const COUNT = "(echo; i=0; while :; do echo count-$i; i=$((i+1)); sleep 0.2; done) >/dev/console 2>&1 </dev/null &";
const SEND = 'wget -qO- --header Content-Type:application/json --post-data "$0" http://localhost:4318/v1/logs';
const RECORD = { severityNumber: 17, body: { stringValue: "\u001B[2Jpayment failed" }, traceId: TRACE };

test("the logs of a service have output and records, also from while a daemon was down, and of a deleted VM", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const [server, agent] = [cluster.machine(1), cluster.machine(2)];
    const run = async (...command: string[]) => {
      const result = await server.node.cli(command);
      assert.equal(result.exitCode, 0, result.stderr);
      return result;
    };
    const read = async (...options: string[]): Promise<Entry[]> => {
      const { stdout } = await run("logs", "web", "-o", "json", ...options);
      return stdout.split("\n").flatMap((line) => (line === "" ? [] : (JSON.parse(line) as Entry)));
    };
    await importDemoImage(server.node);
    await run("network", "create", "inside");
    await run("service", "create", "web", "--network", "inside", "--select", "app=web", "--port", "80");
    for (const [name, { id }] of Object.entries({ "web-1": server, "web-2": agent })) {
      const settings = ["--image", "demo", "--memory", "128MiB", "--network", "inside", "--label", "app=web"];
      await run("vm", "create", name, ...settings, "--constraint", `machine=${id}`, "--wait");
      // The console's shell starts after the guest is ready, and its prompt would be the beginning of a counted line.
      await waitFor("the prompt", async () => (await run("vm", "logs", name)).stdout.includes("/ # "));
      await run("vm", "exec", name, "--", "sh", "-c", COUNT);
    }
    const { name: vm } = (await server.vms()).find(({ status }) => status?.nodeId === agent.id) ?? assert.fail();

    const request = JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords: [RECORD] }] }] });
    await run("vm", "exec", vm, "--", "sh", "-c", SEND, request);
    const { stdout } = await run("logs", "web", "--trace", TRACE);
    assert.match(stdout, new RegExp(`^\\S+Z ${vm} {2}ERROR payment failed {2}trace=${TRACE}\n$`));
    assert.doesNotMatch((await run("vm", "logs", vm)).stdout, /payment/);

    await agent.killDaemon();
    const since = new Date().toISOString();
    await waitFor("lines of the other VM", async () => (await read("--since", since)).length > 15);
    assert.match((await run("logs", "web")).stderr, new RegExp(`${agent.id} did not answer`));
    const returnTimeMs = Date.now();
    await agent.start();
    const first = await waitFor("its lines", async () => (await read("--since", since)).find((e) => e.vmName === vm));
    assert.ok(Date.parse(first.time) < returnTimeMs);

    await run("vm", "exec", vm, "--", "sh", "-c", "echo '<0>noise' >/dev/kmsg; echo last words >/dev/console");
    await run("vm", "delete", vm, "--wait");
    await agent.killDaemon();
    await agent.start();
    await waitFor("the last words", async () => (await read("--search", "last words", "--tail", "1")).length === 1);
    const all = await read();
    const times = all.map(({ time }) => Date.parse(time));
    assert.deepEqual(
      times,
      times.toSorted((one, other) => one - other),
    );
    const counts = all.filter(({ vmName, text }) => vmName === vm && text.startsWith("count-")).slice(0, 15);
    assert.deepEqual(
      counts.map(({ text }) => text),
      Array.from({ length: 15 }, (_, count) => `count-${count}`),
    );
    assert.equal((await read("--search", "noise", "--kernel")).length, 1);
  }));
