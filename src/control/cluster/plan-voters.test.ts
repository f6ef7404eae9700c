import assert from "node:assert/strict";
import { suite, test } from "node:test";
import fc from "fast-check";
import { quorumOf, toleratedLosses } from "#model/cluster/consensus.ts";
import {
  planVoters,
  type VoterChange,
  voterCountFor,
  type VoterLimits,
  type VoterMember,
  type VoterNode,
} from "./plan-voters.ts";

const limits: VoterLimits = { graceMs: 120_000, learnerTimeoutMs: 300_000 };
const HOUR_MS = 3_600_000;

function node(id: string, overrides: Partial<VoterNode> = {}): VoterNode {
  return {
    id,
    alive: true,
    cordoned: false,
    server: true,
    peerUrl: `https://${id}:7002`,
    givenUpTimeMs: undefined,
    ...overrides,
  };
}

function voter(nodeId: string, overrides: Partial<VoterMember> = {}): VoterMember {
  return {
    id: `member-${nodeId}`,
    nodeId,
    learner: false,
    started: true,
    unreachableForMs: undefined,
    ageMs: HOUR_MS,
    own: nodeId === "a",
    ...overrides,
  };
}

const nodes = (ids: string): VoterNode[] => ids.split("").map((id) => node(id));
const voters = (ids: string): VoterMember[] => ids.split("").map((id) => voter(id));
const withEtcd = (minor: number, ids: string): VoterNode[] =>
  ids.split("").map((id) => node(id, { etcdVersion: { major: 3, minor, patch: 0 } }));
const dead = { unreachableForMs: 200_000 };

suite("the voters of a cluster", () => {
  const cases: [what: string, nodes: VoterNode[], members: VoterMember[], change: string, reason: RegExp][] = [
    ["stay at one with two nodes", nodes("ab"), voters("a"), "none", /1 of 1/],
    ["grow as soon as there are three nodes", nodes("abc"), voters("a"), "add b", /1 of 3/],
    [
      "do not grow to two when the third node is down",
      [...nodes("ab"), node("c", { alive: false })],
      voters("a"),
      "none",
      /1 of 3/,
    ],
    [
      "keep the last voter with an old etcd if no node could join the others",
      [...withEtcd(5, "ab"), ...withEtcd(4, "cd")],
      [...voters("ab"), voter("c", dead)],
      "none",
      /3 of 3/,
    ],
    [
      "replace the last voter with an old etcd by a node that can join the others",
      [...withEtcd(5, "abe"), ...withEtcd(4, "cd")],
      [...voters("ab"), voter("c", dead)],
      "remove c",
      /node e takes its place/,
    ],
    [
      "wait for a new member",
      nodes("abc"),
      [...voters("a"), voter("b", { learner: true, started: false, ageMs: 1000 })],
      "none",
      /node b is starting/,
    ],
    [
      "give a new member its vote once it runs",
      nodes("abc"),
      [...voters("a"), voter("b", { learner: true, ageMs: 1000 })],
      "promote b",
      /has started/,
    ],
    [
      "give up a new member that never starts",
      nodes("abc"),
      [...voters("a"), voter("b", { learner: true, started: false })],
      "remove b",
      /did not catch up within 300 s/,
    ],
    [
      "try another node after one that never started",
      [node("a"), node("b", { givenUpTimeMs: 5 }), ...nodes("cd")],
      voters("a"),
      "add c",
      /1 of 3/,
    ],
    [
      "leave a voter its time to come back",
      nodes("abcd"),
      [...voters("ab"), voter("c", { unreachableForMs: 5000 })],
      "none",
      /3 of 3/,
    ],
    [
      "replace a voter that is lost",
      [...nodes("abd"), node("c", { alive: false })],
      [...voters("ab"), voter("c", dead)],
      "remove c",
      /unreachable for 200 s; node d/,
    ],
    [
      "keep a lost voter that nobody can replace",
      [...nodes("ab"), node("c", { alive: false })],
      [...voters("ab"), voter("c", dead)],
      "none",
      /3 of 3/,
    ],
    [
      "start anew on a node that lost only its member's data",
      nodes("abc"),
      [...voters("ab"), voter("c", dead)],
      "remove c",
      /node c takes its place/,
    ],
    [
      "replace a cordoned voter, new one first",
      [...nodes("abd"), node("c", { cordoned: true })],
      voters("abc"),
      "add d",
      /node c is to be replaced/,
    ],
    [
      "then let the cordoned one go",
      [...nodes("abd"), node("c", { cordoned: true })],
      voters("abcd"),
      "remove c",
      /3 voters are enough/,
    ],
    [
      "let a drained voter that was switched off go before its successor votes",
      [...nodes("abd"), node("c", { cordoned: true })],
      [...voters("ab"), voter("c", { unreachableForMs: 500 }), voter("d", { learner: true })],
      "remove c",
      /node c is unreachable; node d takes its place/,
    ],
    [
      "do not raise the quorum while a voter restarts",
      [...nodes("abd"), node("c", { cordoned: true })],
      [...voters("ac"), voter("b", { unreachableForMs: 500 }), voter("d", { learner: true })],
      "none",
      /node d gets its vote when all voters are reachable/,
    ],
    [
      "give no vote to a node that was drained while it joined",
      [...nodes("ab"), node("c", { cordoned: true }), node("d", { cordoned: true })],
      [...voters("abc"), voter("d", { learner: true })],
      "remove d",
      /node d was cordoned/,
    ],
    [
      "replace a drained voter that is off as soon as a node can",
      [...nodes("abd"), node("c", { cordoned: true, alive: false })],
      [...voters("ab"), voter("c", { unreachableForMs: 20_000 })],
      "remove c",
      /node c is cordoned and off; node d/,
    ],
    [
      "keep the only server until the node that replaces it is one",
      [node("a", { cordoned: true }), node("b", { server: false })],
      voters("ab"),
      "none",
      /node a stays until another server runs/,
    ],
    [
      "then let the only server go",
      [node("a", { cordoned: true }), node("b")],
      voters("ab"),
      "remove a",
      /1 voters are enough/,
    ],
    [
      "keep a cordoned voter that nobody can replace",
      [...nodes("ab"), node("c", { cordoned: true })],
      voters("abc"),
      "none",
      /3 of 3/,
    ],
    [
      "remove the member of a node that left the cluster",
      nodes("ab"),
      voters("abc"),
      "remove c",
      /has left the cluster/,
    ],
    ["do not stay at two", [...nodes("ab"), node("c", { alive: false })], voters("ab"), "remove b", /even number/],
    ["are five from seven nodes on", nodes("abcdefg"), voters("abc"), "add d", /3 of 5/],
    [
      "become three again when two of five are lost",
      [...nodes("abc"), ..."defg".split("").map((id) => node(id, { alive: false }))],
      [...voters("abc"), voter("d", dead), voter("e", dead)],
      "remove d",
      /another voter/,
    ],
    [
      "are left alone without a quorum",
      nodes("abcd"),
      [...voters("a"), voter("b", dead), voter("c", dead)],
      "none",
      /quorum is lost: 1 of 3/,
    ],
  ];
  for (const [what, known, members, expected, reason] of cases) {
    test(what, () => {
      const plan = planVoters({ nodes: known, members }, limits);
      assert.equal(describeChange(plan.change), expected, plan.reason);
      assert.match(plan.reason, reason);
    });
  }
});

function describeChange(change: VoterChange | undefined): string {
  return change === undefined ? "none" : `${change.kind} ${change.nodeId ?? ""}`;
}

/** Every state of a node that matters: whether it runs, what the operator wants of it, and its member. */
const nodeStates = [undefined, "voter", "learner"].flatMap((role) =>
  ["up", "silent", "off", "failed"].flatMap((health) =>
    ["willing", "cordoned", "barred"].map((wish) => ({ role, health, wish })),
  ),
);
type NodeState = (typeof nodeStates)[number];

/** Without regard to their order. */
function* clustersOf(size: number, states: readonly NodeState[]): Generator<readonly NodeState[]> {
  if (size === 0) return yield [];
  for (const [index, state] of states.entries()) {
    for (const rest of clustersOf(size - 1, states.slice(index))) yield [state, ...rest];
  }
}

function checkNextChange(states: readonly NodeState[]): void {
  const known = states.map(({ health, wish }, index) =>
    node(`n${index}`, {
      alive: health === "up" || health === "silent",
      cordoned: wish === "cordoned",
      ...(wish === "barred" ? { peerUrl: undefined } : {}),
    }),
  );
  const members = states.flatMap(({ role, health }, index) => {
    const unreachableForMs = health === "up" ? undefined : health === "failed" ? HOUR_MS : 1_000;
    return role === undefined ? [] : [voter(`n${index}`, { learner: role === "learner", unreachableForMs })];
  });
  if (members.filter(({ learner }) => learner).length > 1) return;
  const { change } = planVoters({ nodes: known, members }, limits);
  if (change === undefined || change.kind === "add") return;
  const before = members.filter(({ learner }) => !learner);
  const changed = members.filter(({ id }) => id === change.memberId);
  const after = change.kind === "promote" ? [...before, ...changed] : before.filter((one) => !changed.includes(one));
  const running = (all: readonly VoterMember[]): number => all.filter((one) => !one.unreachableForMs).length;
  const margin = (all: readonly VoterMember[]): number => toleratedLosses(all.length, running(all));
  const wanted = voterCountFor(states.filter(({ wish }) => wish !== "barred").length);
  const isSafe =
    margin(after) >= Math.max(0, Math.min(margin(before), toleratedLosses(wanted, wanted))) &&
    (quorumOf(after.length) <= quorumOf(before.length) || running(after) === after.length);
  if (!isSafe) assert.fail(`${describeChange(change)} in ${JSON.stringify(states)}`);
}

test("no change lowers the number of failures that a cluster tolerates, or raises the quorum while a voter is down", () => {
  for (const size of [1, 2, 3, 4]) for (const states of clustersOf(size, nodeStates)) checkNextChange(states);
  // Larger clusters have too many states, so nodes without a member are alike, and only one kind of absence occurs.
  const few = nodeStates.filter(({ role, health, wish }) =>
    role === "voter" ? health === "up" || health === "off" : health === "up" && wish === "willing",
  );
  for (const size of [5, 6, 7, 8]) for (const states of clustersOf(size, few)) checkNextChange(states);
});

/** A cluster as etcd would change it, with nodes that fail, come back, are cordoned and leave. */
class Model {
  nodes = new Map<string, { alive: boolean; cordoned: boolean; willing: boolean; givenUpAtMs?: number }>();
  members = new Map<string, { learner: boolean; sinceMs: number; lostAtMs: number | undefined }>([
    ["n0", { learner: false, sinceMs: 0, lostAtMs: undefined }],
  ]);
  nowMs = HOUR_MS;

  constructor(count: number) {
    for (let index = 0; index < count; index++) {
      this.nodes.set(`n${index}`, { alive: true, cordoned: false, willing: true });
    }
  }

  isUp(nodeId: string): boolean {
    // A machine that was taken out of the cluster runs on until its member is removed.
    return this.nodes.get(nodeId)?.alive ?? true;
  }

  get voterIds(): string[] {
    return [...this.members].filter(([, { learner }]) => !learner).map(([id]) => id);
  }

  get hasQuorum(): boolean {
    return this.voterIds.filter((id) => this.isUp(id)).length >= quorumOf(this.voterIds.length);
  }

  plan() {
    for (const [id, member] of this.members) {
      if (this.isUp(id)) member.lostAtMs = undefined;
      else member.lostAtMs ??= this.nowMs;
    }
    const own = this.voterIds.find((id) => this.isUp(id));
    return planVoters(
      {
        nodes: [...this.nodes].map(([id, { alive, cordoned, willing, givenUpAtMs }]) => ({
          id,
          alive,
          cordoned,
          server: true,
          peerUrl: willing ? id : undefined,
          givenUpTimeMs: givenUpAtMs,
        })),
        members: [...this.members].map(([nodeId, { learner, sinceMs, lostAtMs }]) => ({
          id: nodeId,
          nodeId,
          learner,
          started: this.isUp(nodeId),
          unreachableForMs: lostAtMs === undefined ? undefined : this.nowMs - lostAtMs,
          ageMs: this.nowMs - sinceMs,
          own: nodeId === own,
        })),
      },
      limits,
    );
  }

  apply(change: VoterChange): void {
    if (change.kind === "add") {
      assert.ok(![...this.members.values()].some(({ learner }) => learner), "there is one learner at a time");
      assert.ok(!this.members.has(change.nodeId), "a node has one member");
      this.members.set(change.nodeId, { learner: true, sinceMs: this.nowMs, lostAtMs: undefined });
    } else if (change.kind === "promote") {
      const member = this.members.get(change.memberId);
      assert.ok(member?.learner === true);
      this.members.set(change.memberId, { ...member, learner: false, sinceMs: this.nowMs });
    } else {
      const node = this.nodes.get(change.memberId);
      if (node !== undefined) node.givenUpAtMs = this.nowMs;
      this.members.delete(change.memberId);
    }
  }
}

const event = fc.record({
  what: fc.constantFrom("die", "return", "cordon", "uncordon", "leave", "refuse", "nothing"),
  node: fc.nat({ max: 8 }),
  passMs: fc.constantFrom(1000, 60_000, 400_000),
});

test("never lose their quorum by a change, whatever happens to the nodes, and end with an odd number", () => {
  fc.assert(
    fc.property(fc.integer({ min: 1, max: 9 }), fc.array(event, { maxLength: 60 }), (count, events) => {
      const model = new Model(count);
      const step = (): boolean => {
        const { change } = model.plan();
        if (change === undefined) return false;
        assert.ok(model.hasQuorum, "etcd could not agree on it");
        model.apply(change);
        assert.ok(model.hasQuorum, `${describeChange(change)} took the quorum away`);
        return true;
      };
      for (const { what, node: index, passMs } of events) {
        const id = `n${index}`;
        const known = model.nodes.get(id);
        if (what === "leave" && model.nodes.size > 1) model.nodes.delete(id);
        else if (known !== undefined) {
          if (what === "die") known.alive = false;
          if (what === "return") known.alive = true;
          if (what === "cordon" || what === "uncordon") known.cordoned = what === "cordon";
          if (what === "refuse") known.willing = false;
        }
        model.nowMs += passMs;
        step();
      }
      for (let passes = 0; passes < 100; passes++) {
        model.nowMs += 60_000;
        step();
      }
      assert.equal(step(), false, "it comes to rest");
      if (!model.hasQuorum) return;
      const eligible = [...model.nodes.values()].filter((one) => one.alive && !one.cordoned && one.willing).length;
      const willing = [...model.nodes.values()].filter((one) => one.willing).length;
      assert.equal(model.voterIds.length % 2, 1, "the number of voters is odd");
      assert.ok(model.voterIds.length <= voterCountFor(willing), "there are not too many");
      if (eligible === model.nodes.size) assert.equal(model.voterIds.length, voterCountFor(eligible));
    }),
    { numRuns: 500 },
  );
});
