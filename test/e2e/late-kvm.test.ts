/** A whole node on a host whose KVM works only after the node has started. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { pretendKvm } from "#test/support/pretended-kvm.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a node that could have KVM says so in its log, its lists and its metrics, and gets it without a restart", async () => {
  await using kvm = await pretendKvm();
  const environment = { BLIXARD_RUNTIME__QEMU_BINARY: kvm.qemuPath, BLIXARD_RUNTIME__ACCELERATOR: "auto" };
  await using node = await TestNode.start({ environment });
  const { nodeId, metrics } = await node.endpoints();
  const readNode = async (): Promise<string> => (await node.cli(["node", "get", nodeId])).stdout;
  const hasMetric = async (value: number): Promise<boolean> =>
    new RegExp(`^blixard_node_kvm_usable\\S* ${value}$`, "m").test(await (await fetch(metrics)).text());

  assert.match(node.output, /warn.*could have KVM/i);
  assert.match((await node.cli(["node", "list"])).stdout, /KVM does not work.*guests may not open \/dev\/kvm/);
  assert.match(await readNode(), /^Nehalem-v1 +Nehalem$/m);
  await waitFor("the metric", () => hasMetric(0));

  await kvm.allow();
  await waitFor("the cluster to know", async () => /^Runs under:? +qemu kvm$/m.test(await readNode()));
  await waitFor("the metric", () => hasMetric(1));
});
