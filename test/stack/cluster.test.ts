/**
 * A cluster of three servers loses one, and then two, while a real Prometheus watches it with the shipped configuration.
 * The alerts about quorum, peers and lost nodes fire and resolve, their runbooks help, and the dashboards show it.
 */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { hasData, queriesOf, readDashboards } from "#test/support/grafana-dashboards.ts";
import type { PrometheusAlert } from "#test/support/prometheus-api.ts";
import { fillIn } from "#test/support/runbooks.ts";
import { AlertWatch, runbookOf } from "./support/alert-watch.ts";
import { Stack } from "./support/stack.ts";

const [FIRST, SECOND, THIRD] = ["blixard", "blixard-2", "blixard-3"] as const;
/** Only these alerts may fire. */
const TOML = `
[observability.metrics]
runtime_metrics = true
[observability.metrics.http_server]
bind = "0.0.0.0:9090"
`;
/** All alerts that a lost server may cause. */
const ALERTS = [
  "BlixardNodeLost",
  "BlixardPeerUnreachable",
  "BlixardQuorumAtRisk",
  "BlixardNoLeader",
  "BlixardStoreUnreachable",
];
/** Needs two writers that change the same record at the same time. */
const MAY_BE_EMPTY = "blixard-consensus: Transaction conflicts";

const startSeconds = Date.now() / 1000;
let stack: Stack;
let alerts: AlertWatch;

before(async () => {
  stack = await Stack.start({
    services: ["prometheus"],
    nodeNames: [FIRST, SECOND, THIRD],
    toml: TOML,
    collectorConfiguration: undefined,
  });
  alerts = new AlertWatch(stack.prometheus);
});

after(() => stack?.[Symbol.asyncDispose]());

/** Prometheus knows all three nodes, and none of these alerts is even pending. */
async function waitForPeace(): Promise<void> {
  await alerts.until("three healthy nodes", async () => {
    if ((await stack.prometheus.query("blixard:node_known:group")).length < 3) return false;
    return (await Promise.all(ALERTS.map((name) => alerts.find(name)))).every((alert) => alert === undefined);
  });
}

/** Follows the runbook of an alert up to its causes. Returns what the commands print, by command. */
async function followRunbook(alert: PrometheusAlert): Promise<ReadonlyMap<string, string>> {
  const { commands, queries } = runbookOf(alert);
  assert.ok(commands.includes(alert.annotations["run"] ?? ""), "the runbook has the command of its alert");
  const values = { NODE: alert.labels["blixard_node_id"] ?? "", INSTANCE: alert.labels["instance"] ?? "" };
  for (const query of queries) {
    assert.ok((await stack.prometheus.query(fillIn(query, values))).length > 0, `${query} finds nothing`);
  }
  const outputs = new Map<string, string>();
  for (const command of commands.filter((line) => line.startsWith("blixard "))) {
    outputs.set(command, (await stack.cluster.run(fillIn(command, values).replace("blixard ", ""))).stdout);
  }
  return outputs;
}

test("while one of three servers is disconnected, alerts name it and the risk", async () => {
  await waitForPeace();
  await stack.network.plug(THIRD, "out");

  const lost = await alerts.firing("BlixardNodeLost");
  assert.equal(lost.annotations["summary"], `Node ${THIRD} is lost`);
  const nodeSteps = await followRunbook(lost);
  assert.match(
    nodeSteps.get("blixard node list") ?? "",
    new RegExp(`^${THIRD} .*\\bdown\\b.* it does not respond; see`, "m"),
  );
  assert.match(nodeSteps.get("blixard explain node NODE") ?? "", /stopped answering/);

  const atRisk = await alerts.firing("BlixardQuorumAtRisk");
  assert.match(atRisk.annotations["description"] ?? "", /^The quorum is lost if one more voter fails/);
  const quorumSteps = await followRunbook(atRisk);
  assert.match(quorumSteps.get("blixard cluster status") ?? "", /^Tolerates +no further loss/m);

  for (const name of [FIRST, SECOND]) {
    const [node] = await stack.prometheus.query(`blixard:node_known:group{blixard_node_id="${name}"}`);
    const unreachable = await alerts.firing("BlixardPeerUnreachable", { instance: node?.metric["instance"] ?? "" });
    assert.equal(unreachable.annotations["summary"], `${name} cannot reach 1 of the other nodes`);
    await followRunbook(unreachable);
  }
  assert.equal(await alerts.find("BlixardNoLeader"), undefined, "the others still agree");

  await stack.network.plug(THIRD, "in");
  await waitForPeace();
});

test("while two of three servers are disconnected, alerts say that nothing can be changed", async () => {
  for (const name of [SECOND, THIRD]) await stack.network.plug(name, "out");

  const leaderless = await alerts.firing("BlixardNoLeader");
  assert.equal(leaderless.annotations["summary"], `The store member on ${FIRST} has no leader`);
  await followRunbook(leaderless);
  await followRunbook(await alerts.firing("BlixardStoreUnreachable"));
  await alerts.until("the alert to say that the quorum is lost", async () => {
    const alert = await alerts.find("BlixardQuorumAtRisk");
    return alert?.state === "firing" && (alert.annotations["description"] ?? "").startsWith("The quorum is lost. ");
  });
  const { stdout } = await stack.cluster.run("cluster status");
  assert.match(stdout, /^Tolerates +nothing: the quorum is lost/m);

  for (const name of [SECOND, THIRD]) await stack.network.plug(name, "in");
  await waitForPeace();
  await stack.cluster.waitForTolerance(1);
});

test("the dashboards about consensus and peers show these outages", async () => {
  const values = {
    __rate_interval: "1m",
    __interval: "15s",
    job: "blixard/blixard",
    project: ".+",
    node: ".+",
    instance: ".+",
  };
  const dashboards = (await readDashboards()).filter(({ uid }) => /consensus|peers/.test(uid ?? ""));
  assert.equal(dashboards.length, 2);
  const panels = new Map<string, boolean>();
  for (const query of dashboards.flatMap(queriesOf)) {
    if (query.panel === undefined) continue;
    const isShown = await hasData(stack.prometheus.url, query, { startSeconds, values });
    panels.set(query.panel.name, isShown || panels.get(query.panel.name) === true);
  }
  const empty = [...panels].flatMap(([name, isShown]) => (isShown || name === MAY_BE_EMPTY ? [] : [name]));
  assert.deepEqual(empty, []);
});
