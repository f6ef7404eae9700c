/** An apply takes no VM out of its service while another one fails its check. */
import assert from "node:assert/strict";
import { ailingGuests } from "../world/programs.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const NETWORK = table("network", "shop");
const FAILS = { command_line: "program=fails-check" };
const service = (name: string): string =>
  table("service", name, { network: "shop", select: `app=${name}`, port: 80, check: "tcp" });
const vm = (name: string, app: string, values = {}): string =>
  `${table("vm", name, { network: "shop", command_line: "program=good", ...values })}labels = { app = "${app}" }\n`;
const web = (values = {}, names = ["a", "b"]): string =>
  NETWORK + service("web") + names.map((name) => vm(name, "web", values)).join("");

scenario("restarts stop at a VM that fails its check, also in a second apply", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  await apply(web());
  for (const _attempt of ["first", "second"]) {
    const { result, why, done } = await ended(await begin(web(FAILS), { keepFailed: true }));
    assert.deepEqual([result, /status 503/.test(why), done.includes("restart vm b")], ["failed", true, false], why);
  }
});

scenario("a VM is not restarted while the other one of its service fails its check", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  await apply(web());
  const { id } = await scene.vm("a");
  ailingGuests.add(scene.machine("node-1").host.guests.get(id) ?? assert.fail("VM a has a guest"));
  await scene.pass();
  const { result, why, done } = await ended(await begin(web({}, ["a"]) + vm("b", "web", { vcpus: 2 })));
  assert.notEqual(result, "succeeded");
  assert.deepEqual([/status 503/.test(why), done.includes("restart vm b")], [true, false], why);
});

for (const [what, next] of [
  ["VMs while their successor fails its check", web(FAILS, ["c"])],
  ["service while the VM of the next one fails its check", NETWORK + service("green") + vm("c", "green", FAILS)],
] as const) {
  scenario(`pruning keeps the old ${what}`, ONE, async (scene) => {
    runPrograms(scene.cluster);
    const { apply, begin, ended } = filesIn(scene);
    await apply(web());
    // The second apply finds the successor as the first has left it.
    for (const _attempt of ["first", "second"]) {
      const { result, why, done } = await ended(await begin(next, { keepFailed: true }));
      const deleted = done.filter((each) => each.startsWith("delete"));
      assert.deepEqual([result, /status 503/.test(why), deleted], ["failed", true, []], why);
    }
  });
}
