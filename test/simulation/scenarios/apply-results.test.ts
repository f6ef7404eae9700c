/** An apply succeeds only if its ports answer, and if the services that run once have run their new version. */
import assert from "node:assert/strict";
import { jobKind } from "#kinds/declared/job/job.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";
import { takenPorts } from "../world/programs.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, subjectsOf, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const WEB = `${table("network", "shop")}${table("vm", "web", { network: "shop" })}labels = { app = "web" }\n`;
const service = (name: string, publish?: number) =>
  table("service", name, { network: "shop", select: "app=web", port: 80, publish: publish && `0.0.0.0:${publish}` });
const ROUTED = WEB + service("routes") + table("route", "shop", { host: "shop.test", service: "routes" });

function takePort({ cluster }: Scene, port: number): string {
  const { host, id } = cluster.machines.at(-1) ?? assert.fail();
  takenPorts.set(host, port);
  return id;
}

scenario("a port that one node cannot open rolls the apply back, and the failure names both", async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  await apply(WEB + service("ports", 8080));
  const nodeId = takePort(scene, 18_081);
  const { result, why } = await ended(await begin(WEB + service("ports", 18_081)));
  const expected = `service ports: port 18081/tcp on node ${nodeId} does not answer: another program uses the port`;
  assert.deepEqual([result, why], ["went back", expected]);
  assert.deepEqual(scene.cluster.view().object(serviceKind, "default", "ports")?.spec.publish, ["0.0.0.0:8080"]);

  takePort(scene, 8080);
  const unchanged = await ended(await begin(WEB + service("ports", 8080)));
  assert.deepEqual([unchanged.result, unchanged.done], ["failed", []]);
});

scenario("a route whose port is taken fails, also if it only gets its host name by the pruning", ONE, async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  await apply(ROUTED);
  takePort(scene, 80);
  const { result, why } = await ended(await begin(ROUTED.replace('name = "shop"\nhost', 'name = "next"\nhost')));
  assert.equal(result, "went back");
  assert.match(why, /^route next: port 80\/tcp on node \S+ does not answer/);
});

scenario("a published port becomes a route and returns, without a restart of its VM", ONE, async (scene) => {
  const { apply } = filesIn(scene);
  await apply(WEB + service("ports", 80));
  assert.deepEqual((await apply(ROUTED)).slice(-2), ["delete service ports", "update route shop"]);
  assert.deepEqual(await apply(WEB + service("ports", 80)), [
    "create service ports",
    "delete route shop",
    "update service ports",
    "delete service routes",
  ]);
  assert.equal(scene.cluster.view().findVm("web", "default")?.intent.restartGeneration, 0);
});

scenario("a VM that has completed runs its new version, whose result decides the apply", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, call, ended } = filesIn(scene);
  const file = (words: string) => table("vm", "seed", { command_line: `program=${words}` });
  const seed = () => scene.cluster.view().findVm("seed", "default") ?? assert.fail();
  await apply(file("finishes one"));
  assert.equal(await begin(file("finishes one")), undefined);
  assert.deepEqual((await ended(await begin(file("finishes two")))).done, ["update vm seed", "restart vm seed"]);
  assert.deepEqual([seed().intent.spec.commandLine, seed().status.state], ["program=finishes two", "stopped"]);
  assert.deepEqual(subjectsOf((await call("diff", file("finishes two"))).changes), []);

  const slow = await begin(file("good three"));
  await scene.pass(60_000);
  assert.match(scene.cluster.view().applies.get(slow?.id ?? "")?.value.apply.progress ?? "", /has yet to complete/);
  const failed = await ended(await begin(file("crashes four")));
  assert.equal(failed.result, "went back");
  assert.equal(seed().intent.spec.commandLine, "program=finishes two");
});

scenario("a job of Compose that has run once runs its new version, and another one does not", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const file = (words: string) =>
    table("job", "import", { command_line: `program=finishes ${words}` }) +
    `${table("job", "seed", { command_line: `program=${words}` })}labels = { "${SERVICE_LABEL}" = "seed" }\n`;
  const runsOf = (name: string) => scene.cluster.view().object(jobKind, "default", name)?.assigned?.runs.length;
  for (const words of ["finishes one", "finishes two", "finishes two"]) await apply(file(words));
  assert.deepEqual([runsOf("seed"), runsOf("import")], [2, 1]);
  const { result, why, notes } = await ended(await begin(file("crashes")));
  assert.deepEqual([result, notes], ["went back", []]);
  assert.match(why, /^job seed: run 3/);
});
