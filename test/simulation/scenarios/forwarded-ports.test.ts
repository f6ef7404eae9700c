/** A forwarded port leads to the right guest by each of its names, on any node. */
import assert from "node:assert/strict";
import { findPortTarget } from "#control/network/find-port-target.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { filesIn, table } from "./apply-steps.ts";
import { scenario } from "./scene.ts";

const FILE = [
  table("network", "shop"),
  table("vm", "db", { network: "shop", aliases: ["db_main"] }),
  table("vm", "alone"),
  table("group", "web", { count: 2, network: "shop" }).concat('labels = { app = "web" }\n'),
  table("service", "web", { network: "shop", select: "app=web", port: "80:8080" }),
  table("service", "empty", { network: "shop", select: "app=none", port: 80 }),
].join("");

scenario("a port is reached by the name of a VM, a group or a service, or by a further name", async (scene) => {
  await filesIn(scene).apply(FILE);
  function find(name: string, wanted: number): string {
    const { vm, port } = findPortTarget(scene.cluster.view(), { project: "", vm: name, port: wanted });
    return `${vm.intent.owner?.name ?? vm.intent.name}:${port}`;
  }
  assert.deepEqual(
    [find("db", 5432), find("db_main", 5432), find("alone", 1), find("web", 80), find("web", 9090)],
    ["db:5432", "db:5432", "alone:1", "web:8080", "web:9090"],
  );
  assert.throws(() => find("empty", 80), /no VM of service empty serves/);
  assert.throws(() => find("empty", 81), /service empty has no TCP port 81/);
  assert.throws(() => find("no such thing", 80), /has no VM, group or service/);
  assert.throws(() => find("db", 65_536), /not a valid port/);

  const data = new Uint8Array([1, 2, 3]);
  for (const vm of await scene.vmNames()) {
    const messages = [
      { message: { case: "start", value: { vm, port: 80 } } },
      { message: { case: "data", value: data } },
    ] as const;
    const answers = await Array.fromAsync(scene.client(GuestService).connectPort(ReadableStream.from(messages)));
    assert.deepEqual(
      answers.map(({ event }) => (event.case === "data" ? [...event.value] : event.case)),
      [[...data], "end"],
    );
  }
});
