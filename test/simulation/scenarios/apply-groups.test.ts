/** Files with groups, whose members the leader creates and deletes. */
import assert from "node:assert/strict";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { filesIn, subjectsOf, table } from "./apply-steps.ts";
import { scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const group = (name: string, values = {}): string => table("group", name, { canary: "0s", ...values });
const quota = (limit: number): string => table("project", "default", { max_vms: limit });

scenario(
  "members are neither pruned nor exported, and their old network goes after the release",
  ONE,
  async (scene) => {
    const { apply } = filesIn(scene);
    const file = (network: string) => table("network", network) + group("web", { count: 2, network });
    await apply(file("old"));
    assert.deepEqual(await apply(file("new")), ["create network new", "update group web", "delete network old"]);
    const parts = await Array.fromAsync(scene.client(ApplyService).export({}));
    assert.deepEqual(
      parts.flatMap(({ declarations }) => declarations.map(({ name }) => name)),
      ["new", "web", "small"],
    );
    assert.deepEqual(await apply(table("vm", "db")), ["create vm db", "delete group web", "delete network new"]);
  },
);

scenario("diff shows a failed release beside what runs, and the next apply tries again", ONE, async (scene) => {
  const { apply, call } = filesIn(scene);
  await apply(group("web"));
  await call("apply", group("web", { vcpus: 2 }), { keepFailed: true });
  await scene.pass(3000);
  await scene.settle(scene.endGuest((await scene.vmNames()).at(-1) ?? "", "panic"));
  const { changes } = await call("diff", group("web", { vcpus: 2 }));
  assert.match(
    changes.flatMap(({ notes }) => notes).join(),
    /version 2 has failed: .*panicked.*starts a release of version 3/,
  );
  assert.partialDeepStrictEqual(changes[0]?.fields, [{ name: "vcpus" }]);
  assert.partialDeepStrictEqual((await call("diff", group("web"))).versions, [{ number: 1 }]);
  await apply(group("web", { vcpus: 2 }));
  assert.match((await scene.vmNames()).join(), /^web-v3-\w+$/);
});

scenario("VMs and their service stay until the group that replaces them serves", ONE, async (scene) => {
  const { apply, call } = filesIn(scene);
  const shop = (select: string) =>
    table("network", "shop") + table("service", "web", { network: "shop", select, port: 80 });
  await apply(`${shop("app=web")}${table("vm", "web", { network: "shop" })}labels = { app = "web" }\n`);
  const next = shop("group=web") + group("web", { network: "shop" });
  const { changes } = await call("apply", next);
  assert.deepEqual(subjectsOf(changes.filter(({ done }) => done)), ["create group web"]);
  assert.deepEqual(await apply(next), ["create group web", "update service web", "delete vm web"]);
});

scenario("a volume goes from a VM to a group, to a renamed group, and back", ONE, async (scene) => {
  const { apply } = filesIn(scene);
  const volumes = ["data"];
  const file = (user: string) => table("volume", "data", { size: "1MiB" }) + user;
  await apply(file(table("vm", "db", { volumes })));
  assert.deepEqual(await apply(file(group("db", { volumes }))), ["delete vm db", "create group db"]);
  assert.deepEqual(await apply(file(group("db", { volumes, vcpus: 2 }))), ["update group db"]);
  assert.deepEqual(await apply(file(group("pg", { volumes }))), ["delete group db", "create group pg"]);
  assert.deepEqual(await apply(file(table("vm", "db", { volumes }))), ["delete group pg", "create vm db"]);
  assert.notEqual(scene.foundOn("data"), EMPTY);
});

scenario("a group or a job without a VM keeps its volume, until both are pruned", ONE, async (scene) => {
  const { apply } = filesIn(scene);
  for (const [kind, idle] of Object.entries({ group: { count: 0 }, job: { on_demand: true } })) {
    await apply(table("volume", "data", { size: "1MiB" }) + table(kind, "db", { volumes: ["data"], ...idle }));
    await assert.rejects(scene.volumes.deleteVolume({ name: "data" }), new RegExp(`is used by ${kind} db`));
    await apply(table("network", "shop"));
    assert.deepEqual((await scene.volumes.listVolumes({})).items, []);
  }
});

scenario("a group that shrinks or is pruned makes room in the quota", ONE, async (scene) => {
  const { apply } = filesIn(scene);
  await apply(quota(3) + group("web", { count: 3 }));
  assert.deepEqual(await apply(quota(3) + group("web", { count: 2 }) + table("vm", "db")), [
    "update group web",
    "create vm db",
  ]);
  assert.deepEqual(await apply(quota(3) + group("app", { count: 2 }) + table("vm", "db")), [
    "delete group web",
    "create group app",
  ]);
});
