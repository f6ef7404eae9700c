/** The stories with clusters of this release are in `test/simulation/scenarios/verdicts.test.ts`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  chooseWitnesses,
  type JudgedNode,
  judgeSilence,
  nodesJudgedBy,
  type SilenceEvidence,
} from "./judge-silence.ts";

const SERVER = { server: true };

function aNode(id: string, more: Partial<JudgedNode> = {}): JudgedNode {
  return { id, alive: true, server: false, apiAddress: `${id}:7001`, removed: false, ...more };
}

function silenceOf(heartbeatAgeMs: number, more: Partial<SilenceEvidence> = {}): SilenceEvidence {
  const witnesses = [{ kernelAnswers: false, heartbeatAgeMs }];
  return { own: { kernelAnswers: false }, witnesses, withoutLeaseMs: 0, isSilenceTelling: true, ...more };
}

const idsOf = (nodes: readonly JudgedNode[]): readonly string[] => nodes.map(({ id }) => id);

test("a node is dead before the end of its lease only if its heartbeats are overdue too", () => {
  const others = [aNode("witness")];
  assert.equal(judgeSilence(aNode("silent"), others, silenceOf(1_000)), undefined);
  assert.equal(judgeSilence(aNode("silent"), others, silenceOf(2_000)), "dead");
});

test("if other nodes answer but none can testify, the verdict waits for the end of the lease", () => {
  const others = [aNode("other", { apiAddress: undefined })];
  const evidence = silenceOf(5_000, { witnesses: [] });
  assert.equal(judgeSilence(aNode("silent"), others, evidence), undefined);
  assert.equal(judgeSilence(aNode("silent", { alive: false }), others, evidence), "dead");
});

test("the witnesses are the servers, and then agents that the judge reaches", () => {
  const agents = [aNode("lost", { alive: false }), aNode("silent"), aNode("one"), aNode("two")];
  const silentIds = new Set(["silent"]);
  assert.deepEqual(idsOf(chooseWitnesses(agents, silentIds)), ["one", "two"]);
  const servers = ["a", "b", "c"].map((id) => aNode(id, SERVER));
  assert.deepEqual(idsOf(chooseWitnesses([...agents, ...servers], silentIds)), ["a", "b", "c"]);
});

test("three servers judge, and another one takes the place of a dead one", () => {
  const [first, ...others] = ["a", "b", "c", "d"].map((id) => aNode(id, SERVER));
  assert.ok(first);
  assert.deepEqual(idsOf(nodesJudgedBy("d", [first, ...others])), []);
  assert.deepEqual(idsOf(nodesJudgedBy("d", [{ ...first, verdict: "dead" }, ...others])), ["a", "b", "c"]);
});

test("nodes of a large cluster, and those on loopback, are judged only when their leases have ended", () => {
  const always = [aNode("judge", SERVER), aNode("lost", { alive: false })];
  const many = Array.from({ length: 100 }, (_, index) => aNode(`node-${index}`));
  assert.deepEqual(idsOf(nodesJudgedBy("judge", [...always, ...many])), ["lost"]);
  assert.deepEqual(idsOf(nodesJudgedBy("judge", [...always, aNode("127.0.0.2")])), ["lost"]);
});
