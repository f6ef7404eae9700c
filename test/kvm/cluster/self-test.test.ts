/** `blixard cluster test` as people with real hardware run it: with the package, systemd and KVM. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { useCluster } from "../support/scenario.ts";

const [server] = useCluster();

test("the cluster's test passes with KVM and an encrypted network, and removes its project", async (context) => {
  const output = await server.run("blixard cluster test");
  context.diagnostic(output);
  assert.equal(output.match(/^ok +boot .* with KVM$/gm)?.length, 2);
  assert.match(output, /^ok +network +2 paths between nodes, encrypted/m);
  for (const step of ["move", "copy", "remove"]) assert.match(output, new RegExp(`^ok +${step} `, "m"));
});
