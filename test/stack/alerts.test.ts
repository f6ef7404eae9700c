/**
 * Alerts as they are shipped, in a real Prometheus with the shipped configuration: they fire when a guest crashes again
 * and again and when a node is killed, say which node and what to do, and are gone when that is over.
 */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, test } from "node:test";
import { importDemoImage } from "#test/support/demo-image.ts";
import type { PrometheusAlert, PrometheusApi } from "#test/support/prometheus-api.ts";
import { readRunbook } from "#test/support/runbooks.ts";
import { pidsMentioning } from "#test/support/test-node.ts";
import { AlertWatch } from "./support/alert-watch.ts";
import type { Cluster } from "./support/cluster.ts";
import { Stack } from "./support/stack.ts";

let stack: Stack;
let cluster: Cluster;
let prometheus: PrometheusApi;
let alerts: AlertWatch;

before(async () => {
  stack = await Stack.start({ services: ["prometheus"] });
  ({ cluster, prometheus } = stack);
  alerts = new AlertWatch(prometheus);
  await importDemoImage(cluster.any);
  await cluster.run("vm create web --image demo --wait");
  await alerts.until(
    "the rules to see the node",
    async () => (await prometheus.query("blixard:node_known:group")).length > 0,
  );
});

after(() => stack?.[Symbol.asyncDispose]());

/** The alert names the object and the first command, and its runbook exists. */
function assertHelps({ labels, annotations }: PrometheusAlert): void {
  assert.equal(labels["job"], "blixard/blixard");
  assert.match(labels["instance"] ?? "", /^[0-9a-f-]{36}$/);
  assert.match(annotations["summary"] ?? "", /\bblixard\b/);
  assert.match(annotations["run"] ?? "", /^blixard /);
  assert.equal(readRunbook(annotations["runbook_url"]).alert, labels["alertname"]);
}

test("an alert fires for a guest that crashes repeatedly, and resolves when the guest is deleted", async () => {
  assert.equal(await alerts.find("BlixardVmCrashLooping"), undefined);
  await cluster.run("vm create loops --image demo --cmdline blixard.workload=crash");
  const alert = await alerts.firing("BlixardVmCrashLooping");
  assertHelps(alert);
  assert.deepEqual(
    [alert.labels["blixard_vm_name"], alert.labels["blixard_vm_id"], alert.annotations["run"]],
    ["loops", (await cluster.vm("loops")).id, "blixard vm get loops"],
  );
  assert.match(alert.annotations["summary"] ?? "", /^VM loops on blixard /);
  assert.equal((await cluster.vm("web")).status.state, "VM_STATE_RUNNING");
  await cluster.run("vm delete loops --force --wait");
  await alerts.gone("BlixardVmCrashLooping");
});

test("an alert fires for a killed node, and resolves when the node is back", async () => {
  const { node } = await cluster.nodeOf("web");
  assert.equal(await alerts.find("BlixardNodeLost"), undefined);
  await node.endDaemon("SIGKILL");
  await killGuardian(node.dataDirectory, await node.runDirectory());
  const alert = await alerts.firing("BlixardNodeLost");
  assertHelps(alert);
  assert.equal(alert.labels["blixard_node_id"], "blixard");
  await node.startDaemon();
  await alerts.gone("BlixardNodeLost");
  await cluster.waitForVm("web", "running again", ({ status }) => status.state === "VM_STATE_RUNNING");
});

/** Its guests end with it. */
async function killGuardian(...directories: readonly string[]): Promise<void> {
  const pids: number[] = [];
  for (const pid of await pidsMentioning(...directories)) {
    const commandLine = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
    if (commandLine.includes("guardian")) pids.push(pid);
  }
  assert.ok(pids.length > 0, "no guardian was found");
  for (const pid of pids) process.kill(pid, "SIGKILL");
}

// The last, because some groups are evaluated only every few minutes.
test("every shipped rule is evaluated without an error", async () => {
  await alerts.until("the first evaluation of all rules", async () => {
    return (await prometheus.rules()).every(({ health }) => health !== "unknown");
  });
  const failed = (await prometheus.rules()).filter(({ health }) => health !== "ok");
  assert.deepEqual(failed, []);
});
