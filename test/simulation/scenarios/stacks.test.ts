/** The cluster knows the services of a Compose file by their names, while they run, fail and are applied in part. */
import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { findGuest } from "#api/handlers/guest/find-guest.ts";
import { createStackNames } from "#api/handlers/trace/stack-names.ts";
import { listProblems } from "#control/problems/list-problems.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { PROVING_MS } from "#model/network/serving.ts";
import { entryText } from "#view/log/log-texts.ts";
import { addTarget, DAY_MS, skipTime } from "./backup-steps.ts";
import { scenario } from "./scene.ts";
import { SHOP, startShop } from "./stack-steps.ts";

const ONE = { nodes: 1 };

scenario("logs, commands and spans find a service by its name, also a further program of a VM", ONE, async (scene) => {
  const { states } = await startShop(scene);
  const running = ["nginx vm running healthy", "my_web vm running healthy", "worker group running healthy"];
  assert.deepEqual(await states(), [...running, "report job idle"]);
  const view = scene.cluster.view();
  const { id = "" } = view.findVm("shop-nginx")?.intent ?? {};
  scene.machines[0]?.host.logFiles.write(id, "\u001Cmain | line of nginx\n\u001Cmy-web | line of django\n");
  await scene.pass(1000);
  async function linesOf(name: string): Promise<readonly string[]> {
    const first = await scene.client(LogService).readLogs({ name, filter: { search: "line of" } });
    const again = await scene.client(LogService).readLogs({ name: first.name, filter: { search: "line of" } });
    assert.deepEqual(again.entries, first.entries, "further pages use the name of the answer");
    return first.entries.map(entryText);
  }
  assert.deepEqual(await linesOf("nginx"), ["nginx | line of nginx"]);
  for (const name of ["my_web", "shop-my-web"]) assert.deepEqual(await linesOf(name), ["my_web | line of django"]);
  assert.equal((await linesOf("shop-nginx")).length, 2);

  assert.partialDeepStrictEqual(findGuest(view, "default", "shop-my-web"), {
    vm: { intent: { id } },
    program: "my-web",
  });
  const { stdout } = await scene
    .client(GuestService)
    .runCommand({ vm: "worker", command: { arguments: ["echo", "hi"] } });
  assert.equal(Buffer.from(stdout).toString(), "hi\n");

  const text = (value: string) => ({ value: { case: "stringValue", value } }) as const;
  const attributes = { "blixard.project.name": text("default"), "blixard.vm.name": text("shop-nginx") };
  const spans = ["shop-nginx", "my-web", "checkout"].map((service) =>
    create(SpanSchema, { guest: true, service, attributes }),
  );
  assert.deepEqual(spans.map(createStackNames(view).ofSpan), ["shop/nginx", "shop/my_web", ""]);
});

scenario("an apply of one service leaves the others as they are, and prunes only what has left", ONE, async (scene) => {
  const { up, states } = await startShop(scene);
  const edited = SHOP.replaceAll("image: app", "image: app, command: new").replace(/ {2}report.*\n/, "");
  await scene.settle(scene.vms.stopVm({ vm: "shop-nginx" }));
  const { result, done } = await up(edited, ["worker"]);
  assert.deepEqual([result, done], ["succeeded", ["update group shop-worker", "delete job shop-report"]]);
  assert.deepEqual(await states(), ["nginx vm stopped", "my_web vm stopped", "worker group running healthy"]);
});

scenario("a failed apply and its problem name the service, which is again what it was", ONE, async (scene) => {
  const { up, states } = await startShop(scene);
  const before = await states();
  const crashingVm = "volumes: [more:/more], x-blixard: { command_line: program=crashes }";
  const text = SHOP.replace("x-blixard: { canary: 0s }", crashingVm);
  const { result, why } = await up(text.replace("{ media:", "{ more: { x-blixard: { size: 64MiB } }, media:"));
  assert.equal(result, "went back");
  assert.match(why, /^VM shop-worker: .* \(service worker of stack shop\)$/);
  assert.deepEqual(await states(), before);
  const listed = () => listProblems(scene.cluster.view(), scene.cluster.clock.now(), { sees: () => true });
  await scene.until("a problem", () => listed().some(({ title }) => title === "The apply of stack shop has failed"));

  const { id = "" } = scene.cluster.view().findVm("shop-nginx")?.intent ?? {};
  const crashLoop = await scene.until("a crash loop", () => {
    scene.machines[0]?.host.guests.get(id)?.end("program_failed");
    return listed().find(({ subject }) => subject?.name === "shop-nginx");
  });
  assert.match(crashLoop?.title ?? "", /^VM shop-nginx .* \(services nginx(,| and) my_web of stack shop\)$/);
  assert.partialDeepStrictEqual(crashLoop, { stack: "shop", services: ["nginx", "my_web"] });
});

scenario("a stack can be taken down without its file, wholly or in part, and keeps its data", ONE, async (scene) => {
  const { up, down, states } = await startShop(scene);
  await assert.rejects(down("my_web"), /service nginx runs in the same VM/);
  assert.deepEqual((await down("worker")).done, ["delete group shop-worker"]);
  assert.deepEqual((await down()).done.toSorted(), [
    "delete job shop-report",
    "delete network shop",
    "delete vm shop-nginx",
  ]);
  assert.deepEqual(await states(), ["nginx  absent", "my_web  absent", "worker  absent", "report  absent"]);
  assert.ok(!(await up(SHOP)).done.some((change) => change.includes("volume")));
});

scenario("backups go on after `compose down`, and for a volume that has left the file", ONE, async (scene) => {
  const { up, down } = await startShop(scene);
  const { stored, untilQuiet } = await addTarget(scene);
  const text = SHOP.replace("copies: 1", 'copies: 1, backup: { target: nas, schedule: "@daily" }');
  async function night(): Promise<readonly string[]> {
    const { size } = stored;
    skipTime(scene, DAY_MS);
    await scene.pass().then(untilQuiet);
    return [...stored.values().drop(size)].map(({ vmName }) => vmName);
  }
  await up(text);
  assert.equal((await down()).result, "succeeded");
  assert.deepEqual(await night(), ["shop-media"]);
  await up(text);
  assert.deepEqual(await night(), ["shop-nginx"]);
  await down();
  await up(text.replaceAll(/, volumes: \[.*\]|^volumes: .*/gm, ""));
  assert.deepEqual(await night(), ["shop-media"]);
});

scenario("an apply waits for the first run of a service that may end, and a worker passes", ONE, async (scene) => {
  const { up } = await startShop(scene);
  const adding = (name: string): string =>
    SHOP.replace("services:\n", `services:\n  ${name}: { image: app, restart: "no" }\n`);
  const doomed = new WeakSet<object>();
  scene.cluster.observers.add({
    onStoreChanged() {
      const { host } = scene.machines[0] ?? assert.fail();
      const guest = host.guests.get(scene.cluster.view().findVm("shop-migrate")?.intent.id ?? "");
      if (guest?.state !== "ready" || doomed.has(guest)) return;
      doomed.add(guest);
      host.logFiles.write(guest.vmId, "sed: can't open /etc/app.conf: Read-only file system\n");
      scene.cluster.scheduler.after(PROVING_MS + 5000, () => guest.end("program_failed"));
    },
  });
  const { result, why, failure } = await up(adding("migrate"));
  assert.equal(result, "went back");
  assert.match(why, /\(service migrate of stack shop\)$/);
  assert.match(failure?.hint ?? "", /^A mounted file is read-only here/);
  assert.equal((await up(adding("listener"))).result, "succeeded");
});
