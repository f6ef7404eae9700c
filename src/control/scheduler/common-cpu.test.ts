import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Node } from "#model/cluster/node.ts";
import { intel, milan, naples, rome } from "#test/support/processors.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { commonCpuOf } from "./common-cpu.ts";

function viewOf(...differences: readonly Partial<Node>[]) {
  const state = { alive: true, seenAlive: true, cordoned: false, draining: false, removed: false };
  const nodes = differences.map((more, index): Node => {
    return { ...aRegistration({ id: `node-${index}`, accelerator: "kvm" }), ...state, ...more };
  });
  const byId = new Map(nodes.map((node) => [node.id, node]));
  return { nodes: () => nodes, node: (id: string) => byId.get(id) };
}

const modelWith = (other: Partial<Node>, constraints: readonly string[] = []): string | undefined =>
  commonCpuOf(viewOf({ processor: milan }, other), { cpu: "", constraints }, "node-0").commonCpu?.split(",")[0];

describe("the processor of a VM that names none", () => {
  it("suits older nodes too, also while they are down or cordoned", () => {
    assert.equal(modelWith({ processor: rome }), "EPYC-Rome-v2");
    assert.equal(modelWith({ processor: naples, alive: false, cordoned: true }), "EPYC-v2");
  });

  it("is not held back by nodes that its guest could never move to", () => {
    for (const other of [{ removed: true }, { accelerator: "tcg" }, { processor: intel }] as const) {
      assert.equal(modelWith({ processor: naples, ...other }), "EPYC-Milan-v1");
    }
    assert.equal(modelWith({ processor: naples, labels: { old: "yes" } }, ["!old"]), "EPYC-Milan-v1");
  });

  it("is chosen without going through all nodes for each VM", () => {
    let reads = 0;
    const labels = new Proxy({}, { getOwnPropertyDescriptor: () => void reads++, get: () => void reads++ });
    const view = viewOf(
      ...Array.from({ length: 1000 }, (_, index) => ({ processor: index % 2 ? rome : milan, labels })),
    );
    for (let vm = 0; vm < 100_000; vm++) commonCpuOf(view, { cpu: "", constraints: ["!old"] }, `node-${vm % 1000}`);
    assert.ok(reads > 0 && reads <= 4000, `${reads} labels were read`);
  });
});

describe("the width of a VM's addresses", () => {
  const widthsWith = (other: Partial<Node>) =>
    commonCpuOf(viewOf({ processor: milan }, other), { cpu: "host", constraints: [] }, "node-0");
  const narrow = { ...rome, addressBits: 39 };

  it("is the smallest one of the nodes that it could move to, also if it names its processor", () => {
    assert.deepEqual(widthsWith({ processor: narrow }), { commonAddressBits: 39 });
    assert.deepEqual(widthsWith({ processor: { ...intel, addressBits: 39 } }), { commonAddressBits: 48 });
    assert.deepEqual(widthsWith({ processor: { ...rome, addressBits: undefined } }), { commonAddressBits: 48 });
  });

  it("is known for all templates only if no node with KVM has ever had another one", () => {
    assert.equal(widthsWith({ processor: rome }).soleAddressBits, 48);
    assert.equal(widthsWith({ processor: narrow, accelerator: "tcg" }).soleAddressBits, 48);
    assert.deepEqual(widthsWith({ processor: narrow, removed: true }), { commonAddressBits: 48 });
  });
});
