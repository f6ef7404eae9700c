/** Every simulated node is behind NAT: other nodes call it as `node-1`, and users outside as `node-1.example`. */
import assert from "node:assert/strict";
import { createClient } from "@connectrpc/connect";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { readServersHeader } from "#wire/servers-header.ts";
import { OPERATOR } from "../world/cluster.ts";
import { scenario } from "./scene.ts";

scenario("every node names the public addresses of all servers to a user", { nodes: 4, servers: 3 }, async (scene) => {
  await scene.pass();
  const expected = scene.machines.flatMap(({ id, isServer }) => (isServer ? [`${id}.example:7001`] : []));
  assert.equal(expected.length, 3);
  for (const { id } of scene.machines) {
    let named: readonly string[] = [];
    const onHeader = (header: Headers): void => void (named = readServersHeader(header));
    await scene.settle(createClient(VmService, scene.cluster.transportTo(id, OPERATOR)).listVms({}, { onHeader }));
    assert.deepEqual(named.filter((address) => address.includes(".example")).toSorted(), expected, id);
  }
});

scenario("a token for a user has the public address, and one for a node the private one", async (scene) => {
  const secretFor = async (role: CallerRole): Promise<string> =>
    (await scene.settle(scene.client(AccessService).createToken({ role }))).secret;
  assert.match(await secretFor(CallerRole.OPERATOR), /@node-\d\.example:7001$/);
  assert.match(await secretFor(CallerRole.NODE), /@node-\d:\d+$/);
});
