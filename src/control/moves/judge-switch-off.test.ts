/** The consensus. `test/simulation/scenarios/drain.test.ts` covers VMs and disk copies. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createNodeRepository } from "#store/repositories/node-repository.ts";
import { createCacheScene } from "#test/support/cache-scene.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { judgeSwitchOff } from "./judge-switch-off.ts";

/**
 * Judges the first node, which is drained.
 * @param cluster the nodes a, b, c …, each as words: `voter`, `learner`, `agent`, or `server` of an external store; `drained`, `cordoned`, `off`, or
 * `restarting` for a member that does not answer on a live node
 */
async function judge(cluster: string, answers = true): Promise<string> {
  await using scene = createCacheScene();
  const nodes = createNodeRepository(scene.store);
  const members = [];
  for (const [index, words] of `drained ${cluster}`.split(",").entries()) {
    const nodeId = "abcdefgh".charAt(index);
    const server = !words.includes("agent");
    const registration = aRegistration({ id: nodeId, peerUrl: `https://${nodeId}`, location: nodeId, server });
    const { leaseId } = await nodes.register({ registration, instanceId: nodeId, leaseTtlMs: 60_000 });
    const change = words.includes("drained") ? "drain" : words.includes("cordoned") ? "cordon" : "uncordon";
    await nodes.changePolicy({ nodeId, change, operationId: nodeId, timeMs: 1, caller: "owner", trace: undefined });
    if (words.includes("off")) await scene.store.revokeLease(leaseId);
    const healthy = !/off|restarting/.test(words);
    if (/voter|learner/.test(words))
      members.push({ memberId: nodeId, nodeId, learner: words.includes("learner"), healthy });
  }
  const view = (await scene.openCache()).snapshot();
  const { obstacles, warnings } = judgeSwitchOff(view, view.node("a") ?? assert.fail(), {
    nowMs: Date.now(),
    remaining: [],
    answers,
    members,
    images: { here: [], onServers: [] },
    addresses: [],
    unsentLogCount: 0,
  });
  const [obstacle] = obstacles;
  if (obstacle === undefined) return ["yes", ...warnings].join(": ");
  return `${obstacle.temporary ? "wait" : "no"}: ${obstacle.message}. ${obstacle.hint}`;
}

const cases: readonly (readonly [what: string, cluster: string, verdict: RegExp])[] = [
  ["the only node can", "voter", /^yes: .*the cluster does not answer/],
  ["the agent of two nodes can", "agent, voter", /^yes$/],
  ["the server of two nodes waits for the other one", "voter, agent", /^wait: .*is being replaced/],
  ["the server of two nodes waits until it has left", "voter, voter", /^wait: .*is being replaced/],
  ["the only server cannot if the other node is cordoned", "voter, cordoned agent", /^no: .*not cordoned/],
  ["the last node that is on can", "voter, off agent", /^yes: /],
  ["one of three servers can, with a warning", "voter, voter, voter", /^yes: .*no further loss/],
  ["a server cannot while another is down", "voter, voter, off voter", /^no: .*c is down. Start c first/],
  ["a server waits while another member restarts", "voter, voter, restarting voter", /^wait: .*member of c/],
  ["two of three servers cannot", "voter, drained voter, voter", /^no: .*b is drained too.*uncordon b/],
  ["a server of four nodes waits for its successor", "voter, voter, voter, agent", /^wait: .*being replaced/],
  ["a server waits while its successor starts", "voter, voter, voter, restarting learner", /^wait: .*being replaced/],
  ["a server waits while four vote", "voter, voter, voter, voter", /^wait: .*being replaced/],
  ["a server that was replaced can", "agent, voter, voter, voter", /^yes$/],
  ["a server of four nodes can, with a warning, if the fourth is off", "voter, voter, voter, off agent", /^yes: /],
  ["a server of four nodes cannot while another is down", "voter, voter, off voter, agent", /^no: .*c is down/],
  ["the second drained server of four nodes waits for the first", "voter, drained voter, voter, agent", /^wait: /],
  ["two drained servers of five nodes wait for their successors", "voter, drained voter, voter, agent, agent", /^wait/],
  ["a node waits until it has left as a learner", "learner, voter, voter, voter", /^wait: /],
  ["one of five servers can while a second is down", "voter, off voter, voter, voter, voter, agent, agent", /^yes: /],
  ["a server of an external store can if another one stays", "server, server, agent", /^yes$/],
  ["the last server of an external store cannot while agents run", "server, off server, agent", /^no: .*only server/],
  ["nobody can tell without a majority", "agent, voter, off voter, off voter", /^wait: no majority/],
];

for (const [what, cluster, verdict] of cases) {
  test(`switching off: ${what}`, async () => assert.match(await judge(cluster), verdict));
}

test("a machine that has just lost its power is not reported as drained", async () => {
  assert.match(await judge("agent, voter", false), /^wait: a does not answer/);
});
