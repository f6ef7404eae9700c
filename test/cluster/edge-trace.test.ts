/** A request enters at one node, and reaches a real guest on another. Its project has its own destination. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { appendFile } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";
import { checkLive } from "#test/support/live-check.ts";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readRegistry } from "../../scripts/generate/registry.ts";
import type { MachineNetwork } from "./support/machine-network.ts";
import { forwardOtlp } from "./support/signals/signal-scene.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const [SITE_PORT, PROJECT_PORT] = [4317, 4319];
/** It prints the page, or the code of its error. */
const CLIENT = `http.get("http://127.0.0.1", { headers: { host: "shop.test" } }, (answer) => answer.pipe(process.stdout))
  .on("error", ({ code }) => console.log(code))`;

test("one trace runs from the edge to the application, and a service's figures are those of all nodes", async (context) => {
  await using site = await startOtlpReceiver();
  await using ofProject = await startOtlpReceiver();
  using forwarders = new DisposableStack();
  async function prepare({ node, number }: ClusterMachine, network: MachineNetwork): Promise<void> {
    forwarders.use(await forwardOtlp(network.prefix(number), site, SITE_PORT));
    forwarders.use(await forwardOtlp(network.prefix(number), ofProject, PROJECT_PORT));
    await appendFile(node.configFile, `\n[observability.tracing]\notlp_endpoint = "http://127.0.0.1:${SITE_PORT}"\n`);
  }
  await withCluster(context, { nodes: 2, driver: "qemu", prepare }, async (cluster) => {
    context.diagnostic(await followRequests(cluster, site, ofProject));
  });
});

/** Returns what the commands have shown. */
async function followRequests(cluster: TestCluster, site: OtlpReceiver, ofProject: OtlpReceiver): Promise<string> {
  const [first, second] = [cluster.machine(1).node, cluster.machine(2).node];
  async function getAt(machine: number): Promise<string> {
    const [program, ...args] = [...cluster.network.prefix(machine), process.execPath, "-e", CLIENT];
    return (await promisify(execFile)(program, args)).stdout;
  }
  async function blixard(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await first.cli([...line.split(" "), "--project", "shop"]);
    assert.equal(exitCode, 0, `${line}: ${stderr}`);
    return stdout;
  }
  await first.json(["project", "create", "shop", "--otlp-endpoint", `http://127.0.0.1:${PROJECT_PORT}`]);
  await first.json(["node", "cordon", "node-2"]);
  await blixard("image import demo");
  await blixard("network create shop");
  await blixard("vm create web-1 --image demo --memory 128MiB --network shop --label app=web --wait");
  await blixard("service create web --network shop --select app=web --port 80");
  await blixard("route create shop --host shop.test --service web --sampling 100%");

  let answerCount = 0;
  for (const machine of [1, 2]) {
    await waitFor(`the guest's page at node-${machine}`, async () => {
      const answer = await getAt(machine);
      if (!/ECONNREFUSED|No route/.test(answer)) answerCount++;
      return answer.includes("<h1>web-1");
    });
  }
  const { traceId, spanId } = await waitFor("the span of the edge", () =>
    ofProject.spans.find(
      ({ attributes }) =>
        attributes["blixard.node.id"] === "node-2" && attributes["blixard.edge.request.result"] === "answered",
    ),
  );
  const child = await waitFor("its child", () => ofProject.spans.find(({ parentSpanId }) => parentSpanId === spanId));
  assert.deepEqual([child.traceId, child.resource["blixard.node.id"]], [traceId, "node-1"]);
  const trace = await blixard(`vm trace web-1 --id ${traceId} -a`);
  assert.match(trace, /blixard-edge[^]*blixard\.route\.name.*shop[^]*demo/);
  assert.match(await blixard("vm trace web-1 --list"), new RegExp(`${traceId} .* 2 `));

  const durations = await waitFor("the histogram", () =>
    site.points.find(
      ({ name, attributes }) => name === "http.server.request.duration" && attributes["blixard.vm.name"] === "web-1",
    ),
  );
  assert.equal(durations.attributes["blixard.service.name"], "web");
  assert.ok(
    site.spans.every((span) => span.traceId !== traceId),
    "the site does not get the project's spans",
  );
  const spans = ofProject.spans.filter(({ resource }) => resource["service.name"] === "blixard-edge");
  const registry = await readRegistry(`${import.meta.dirname}/../../telemetry/registry`);
  assert.deepEqual(checkLive(registry, { spans, points: site.points, logs: [] }).findings, []);

  await second.endDaemon();
  assert.match(await getAt(2), /<h1>web-1/);
  await cluster.machine(2).start();
  const figures = await waitFor("the count of all requests", async () => {
    const text = await blixard("service get web");
    return new RegExp(`Requests:? +${answerCount + 1} in`).test(text) && text;
  });
  return `\n${trace}\n${figures}`;
}
