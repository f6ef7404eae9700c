// What the tests with the real kernel cannot reach: many nodes and VMs, and input from another node.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { aMember, aNetwork } from "#test/support/network-scene.ts";
import { planNeighbors } from "./neighbors.ts";
import { createNetworkState } from "./network-state.ts";
import { parseConnections, parseHandOver } from "./plan-connections.ts";
import { planMember, planMemberChanges, planTargets } from "./plan-members.ts";

const peerOf = (id: string) => ({ id, address: "192.0.2.1", port: 7001, wireGuard: undefined, isHealthy: true });
const nothing = {
  networks: new Map(),
  members: new Map(),
  rules: new Map(),
  services: new Map(),
  routes: new Map(),
  certificates: new Map(),
  peers: new Map(),
};

function stateOfShop() {
  const state = createNetworkState("one");
  const peers = new Map(["one", "two"].map((id) => [id, peerOf(id)]));
  state.apply({ ...nothing, isComplete: true, networks: new Map([["shop", aNetwork()]]), peers });
  return state;
}

describe("the plans of a private network", () => {
  it("give each of 5,000 nodes its own inner address, in whatever order they are listed", () => {
    const peers = Array.from({ length: 5_000 }, (_, index) => peerOf(`node-${index}`));
    const neighbors = planNeighbors(peers);
    assert.equal(new Set(neighbors.values().map(({ innerAddress }) => innerAddress)).size, peers.length);
    assert.deepEqual(planNeighbors(peers.toReversed()), neighbors);
  });

  it("touch only the VM that has changed, and nothing when a node is drained", () => {
    const state = stateOfShop();
    const members = new Map([["web", aMember("web", { address: "10.9.0.2" })]]);
    assert.deepEqual(state.apply({ ...nothing, isComplete: false, members }), new Map([["shop", new Set(["web"])]]));
    const peers = new Map([["two", { ...peerOf("two"), isHealthy: false }]]);
    assert.equal(state.apply({ ...nothing, isComplete: false, members, peers }).size, 0);
  });

  it("take a VM out of its old network when it joins another one", () => {
    const state = stateOfShop();
    for (const networkId of ["shop", "other"]) {
      const members = new Map([["web", aMember("web", { address: "10.9.0.2", networkId })]]);
      assert.ok(state.apply({ ...nothing, isComplete: false, members }).has("shop"));
    }
    assert.equal(state.view("shop")?.members.size, 0);
  });

  it("keep the route of an address that a new VM takes from a deleted one in the same change", () => {
    const context = {
      view: stateOfShop().view("shop") ?? assert.fail(),
      selectors: new Map(),
      openPorts: [],
      taps: new Map(),
    };
    const entryOf = (id: string) => planMember(aMember(id, { address: "10.9.0.2", nodeId: "two" }), context);
    const changes = [
      { before: undefined, after: entryOf("new") },
      { before: entryOf("old"), after: undefined },
    ];
    assert.deepEqual(planMemberChanges(changes), { nft: [], ip: [] });
  });

  it("refuse packets for a VM without a guest, unless it is moving", () => {
    const context = {
      view: stateOfShop().view("shop") ?? assert.fail(),
      selectors: new Map(),
      openPorts: [],
      taps: new Map(),
    };
    const routes = [undefined, "two"].map(
      (nextNodeId) => planMember(aMember("web", { address: "10.9.0.2", nodeId: "one", nextNodeId }), context).route,
    );
    assert.deepEqual(routes, ["unreachable 10.9.0.2", "blackhole 10.9.0.2"]);
  });

  it("let nodes choose different VMs of a large service, and use blocked ones only if there are no others", () => {
    const members = Array.from({ length: 300 }, (_, index) =>
      aMember(`${index}`, { address: `${index}`, nodeId: "two" }),
    );
    const choices = [0, 299].map((offset) => new Set(planTargets(members, new Set(["two"]), offset)));
    assert.deepEqual(
      choices.map(({ size }) => size),
      [256, 256],
    );
    assert.ok(choices[1]?.has("299") === true && choices[0]?.has("299") === false);
    const own = aMember("own", { address: "own", nodeId: "one" });
    assert.deepEqual(planTargets([...members, own], new Set(["two"]), 7), ["own"]);
  });

  it("move all open connections of a busy VM, and only the latest that have ended", () => {
    const line = (state: string, seconds: number): string =>
      `-A -t ${seconds} -u ASSURED -s 10.9.0.2 -d 10.9.0.3 -r 10.9.0.3 -q 10.9.0.2 -p tcp --sport 5 --dport 80 --reply-port-src 80 --reply-port-dst 5 --state ${state}`;
    const old = Array.from({ length: 2_000 }, () => line("TIME_WAIT", 50));
    const moved = parseConnections([...old, line("TIME_WAIT", 119), line("CLOSE_WAIT", 3)].join("\n"));
    assert.equal(moved.length, 1_025);
    assert.deepEqual([moved[0]?.state, moved[1]?.timeoutSeconds], ["CLOSE_WAIT", 119]);
  });

  it("accept connections from another node only if no field can become a command", () => {
    const [connection] = parseConnections(
      "-A -t 99 -u SEEN_REPLY,ASSURED -s 10.9.0.2 -d 10.9.0.9 -g 10.9.0.3 -q 10.9.0.2 -p tcp --sport 5 --dport 80 --reply-port-src 81 --reply-port-dst 5 --state ESTABLISHED\n",
    );
    assert.deepEqual(connection?.server, { address: "10.9.0.3", port: 81 });
    const parse = (values: object) =>
      parseHandOver(JSON.stringify({ nodeId: "two", connections: [{ ...connection, ...values }] }));
    assert.equal(parse({})?.connections.length, 1);
    assert.equal(parse({ flags: "ASSURED\n-F" }), undefined);
    assert.equal(parse({ client: { address: "10.9.0.2 -F", port: 5 } }), undefined);
  });
});
