/** The calls that nodes read from the traffic judge groups and single VMs, without a route and without an SDK. */
import assert from "node:assert/strict";
import { verdictOfVm } from "#control/judge/read-verdict.ts";
import { countTraffic, type JudgedCalls } from "#telemetry/guest/group/count-traffic.ts";
import { equalCalls } from "#test/support/simulated-release.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const STEP_MS = 2000;
const PAGES = 10;

function queries(text: string, count: number, status?: string): JudgedCalls {
  return { side: "client", protocol: "mysql", text, status, ...equalCalls(count, status ? count : 0, 1) };
}

function pages(eachMs: number): JudgedCalls {
  return { side: "server", protocol: "http", text: "GET /orders", ...equalCalls(PAGES, 0, eachMs) };
}

const poll = queries("SELECT * FROM jobs WHERE state = ?", 10);
const page = queries("SELECT * FROM orders WHERE customer_id = ?", 3 * PAGES);
/** A guest with such a command line has this traffic in each step. */
const traffic: Readonly<Record<string, readonly JudgedCalls[]>> = {
  worker: [poll],
  "worker with duplicates": [poll, queries("INSERT INTO seen (id) VALUES (?)", 20, "1062")],
  "worker with a typo": [poll, queries("UPDATE jobs SET stat = ? WHERE id = ?", 2, "1054")],
  "worker that starts": [],
  shop: [pages(10), page],
  "shop with a loop": [pages(55), page, queries("SELECT * FROM products WHERE id = ?", 37 * PAGES)],
};

function readTraffic({ cluster: { scheduler }, machines }: Scene): void {
  scheduler.after(0, function step(): void {
    for (const { host, daemon } of machines) {
      const ready = host.guests.values().filter(({ state }) => state === "ready");
      for (const { vmId, request } of ready)
        if (daemon) countTraffic(daemon.memberCounts, vmId, traffic[request.spec.commandLine] ?? []);
    }
    scheduler.after(STEP_MS, step);
  });
}

async function release(scene: Scene, commandLine: string) {
  const { cluster } = scene;
  const verdict = () => verdictOfVm(cluster.view().findVm("app") ?? assert.fail(), cluster.clock.now());
  await scene.vms.updateVm({ vm: "app", spec: { commandLine } });
  const startMs = cluster.clock.now();
  await scene.vms.restartVm({ vm: "app" });
  await scene.pass(5000);
  await scene.until("the verdict", () => verdict().kind !== "pending");
  return { verdict: `${verdict().reason}: ${verdict().message}`, seconds: (cluster.clock.now() - startMs) / 1000 };
}

scenario("a group of workers goes back for a wrong statement, and not for duplicates", { nodes: 2 }, async (scene) => {
  readTraffic(scene);
  const web = await startWeb(scene, { count: 2 }, { commandLine: "worker" });
  await web.update({ vm: { commandLine: "worker with a typo" } });
  await web.expectFailure(
    "more_errors",
    /^version 2 failed \d+ of \d+ queries, version 1 none of \d+; the database answered `UPDATE jobs SET stat = \? WHERE id = \?` with error 1054$/,
  );
  assert.equal(web.reachOf(2), 1);
  await web.untilOnly(1);
  await web.update({ vm: { commandLine: "worker with duplicates" } });
  await web.expectSuccess();
  assert.match(web.newest?.evidence?.message ?? "", /^version 3 failed none of \d+ queries/);
});

scenario("a group whose pages make 40 queries instead of 3 goes back", { nodes: 1 }, async (scene) => {
  readTraffic(scene);
  const web = await startWeb(scene, { count: 1 }, { commandLine: "shop" });
  await web.update({ vm: { commandLine: "shop with a loop" } });
  await web.expectFailure(
    "slower",
    /^version 2 took 55 ms for a request on average, version 1 10 ms; a request makes 40 queries instead of 3, most often `SELECT \* FROM products WHERE id = \?`$/,
  );
});

for (const [good, bad, expected] of [
  [
    "worker",
    "worker with a typo",
    /^more_errors: it failed \d+ of \d+ queries, its predecessor none .*stat = \?.* 1054$/,
  ],
  [
    "shop",
    "shop with a loop",
    /^slower: it took 55 ms .* its predecessor 10 ms; .* 40 queries instead of 3, .*products/,
  ],
] as const) {
  scenario(`a single VM that becomes a ${bad} goes back`, { nodes: 1 }, async (scene) => {
    readTraffic(scene);
    await scene.createVm("app", { commandLine: good });
    await scene.pass(60_000);
    assert.match((await release(scene, bad)).verdict, expected);
    await scene.pass(10_000);
    await scene.expectVm("app", { state: "running", spec: { commandLine: good } });
  });
}

scenario("a single worker passes as soon as it works as before", { nodes: 1 }, async (scene) => {
  readTraffic(scene);
  await scene.createVm("app", { commandLine: "worker" });
  await scene.pass(10_000);
  const good = await release(scene, "worker with duplicates");
  assert.ok(good.verdict === "serving: " && good.seconds < 30, JSON.stringify(good));
  // Its predecessor has had only cold traffic, and its own first 30 seconds still do not count.
  const bad = await release(scene, "worker with a typo");
  assert.ok(bad.verdict.startsWith("more_errors: ") && bad.seconds >= 60, JSON.stringify(bad));
  await scene.pass(20_000);
  const silent = await release(scene, "worker that starts");
  assert.ok(silent.verdict === "serving: " && silent.seconds >= 60, JSON.stringify(silent));
});
