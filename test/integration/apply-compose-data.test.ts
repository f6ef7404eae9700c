// What edits of a Compose file mean for its data, through the commands and the real API. No node runs the VMs.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";

/** Its image declares `/var/db/data` with `VOLUME`. */
async function createShop(context: TestContext) {
  const scene = await createApplyScene(context);
  const registry = await startRegistryDouble();
  context.after(() => registry[Symbol.asyncDispose]());
  await scene.write("shop/.env", `IMAGE=${await publishShell(registry, "1", { Volumes: { "/var/db/data": {} } })}\n`);
  async function run(verb: "apply" | "diff", text: string, ...options: readonly string[]) {
    return scene.run(verb, "-f", await scene.write("shop/compose.yaml", `name: shop\n${text}`), ...options);
  }
  return { scene, run };
}

test("a renamed service keeps its volumes with --prune alone, but not if a volume is renamed too", async (context) => {
  const { run } = await createShop(context);
  const file = (service: string, key = "logs"): string =>
    `services: { ${service}: { image: $IMAGE, volumes: ["${key}:/logs"] } }\nvolumes: { ${key}: }`;
  assert.match((await run("apply", file("redis"))).output, /^\+ volume shop-redis-data$/m);
  assert.match((await run("apply", file("cache"))).errors, /still has volume .* Add --prune/);

  const { output, errors } = await run("diff", file("cache"), "--prune");
  assert.match(errors, /cache counts as the renamed redis, so it keeps volume shop-redis-data/);
  assert.doesNotMatch(output, /^[+-] volume|The apply needs|loses the data/m);
  assert.match(
    (await run("apply", file("cache", "journal"), "--prune")).errors,
    /service cache would get volume shop-journal in place of volume shop-logs at \/logs.* --leave-data shop-logs/,
  );
});

test("a stack of release 0.2.0 keeps the names of its volumes and its writable files", async (context) => {
  const { scene, run } = await createShop(context);
  const file = "services: { db: { image: $IMAGE, volumes: [./data:/var/db/data, ./db.conf:/db.conf] } }";
  await scene.write("shop/db.conf", "");
  const converted = await scene.succeed("convert", "-f", await scene.write("shop/compose.yaml", `name: shop\n${file}`));
  const earlier = converted
    .replace(/^labels = .*compose\.key.*\n/m, "")
    .replaceAll("shop-data", "data-j02bn")
    .replace("/db.conf:ro", "/db.conf");
  await scene.succeed("apply", "-f", await scene.write("shop/shop.toml", earlier));
  for (const verb of ["diff", "apply", "diff"] as const) {
    const { exitCode, output, errors } = await run(verb, file);
    assert.equal(exitCode, 0, output + errors);
    assert.doesNotMatch(output, /^[+~-] /m);
    assert.match(errors, /writes to .\/db.conf would be lost/);
  }
});

test("a folder does not move in if it lacks what Docker keeps in a VOLUME below it", async (context) => {
  const { scene, run } = await createShop(context);
  const file = (...more: readonly string[]): string =>
    `services: { db: { image: $IMAGE, volumes: [${["./db:/var/db", ...more].join()}] } }`;
  await scene.write("shop/db/history", "");
  assert.match(
    (await run("apply", file())).errors,
    /nothing in data, although .* declares \/var\/db\/data.* x-blixard.source/s,
  );
  assert.deepEqual(scene.vmNames(), []);
  assert.equal((await run("diff", file("/var/db/data"))).exitCode, 1);
  await scene.write("shop/db/data/rows", "");
  assert.equal((await run("diff", file())).exitCode, 1);
});

test("a service that shares a VM does not get an empty volume in place of its folder", async (context) => {
  const { scene, run } = await createShop(context);
  const file = (state: string, order = ["web", "worker"]): string => {
    const mounts = (name: string): string => `media:/var/db/data${name === "worker" ? `, ${state}:/db` : ""}`;
    const services = order.map((name) => `${name}: { image: $IMAGE, volumes: [${mounts(name)}] }`);
    return `services: { ${services.join()} }\nvolumes: { media: , state: }`;
  };
  assert.equal((await run("apply", file("./state"))).exitCode, 0);
  for (const order of [undefined, ["worker", "web"], ["worker"]]) {
    const { exitCode, errors } = await run("apply", file("state", order), "--prune");
    assert.notEqual(exitCode, 0);
    assert.match(errors, /service worker would get volume shop-state in place of volume (\S+) at \/db.*-data \1,/s);
  }
  assert.deepEqual(scene.vmNames(), ["shop-web"]);
});
