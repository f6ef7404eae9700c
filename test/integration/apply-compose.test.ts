// Compose files through the commands and the real API. No node runs the VMs.
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { waitFor } from "#test/support/wait-for.ts";

const SHOP = `services:
  web:
    image: \${IMAGE}
    ports: ["8080:80"]
    environment: { URL: "postgres://shop:\${PASSWORD}@db" }
    depends_on: [db]
  db:
    image: \${IMAGE}
    command: serve --password \${PASSWORD}
    volumes: [data:/data]
volumes:
  data:
`;

async function createShop(context: TestContext, config: object = {}) {
  const scene = await createApplyScene(context);
  const registry = await startRegistryDouble();
  context.after(() => registry[Symbol.asyncDispose]());
  await scene.write("shop/.env", `PASSWORD=hunter2\nIMAGE=${await publishShell(registry, "1", config)}\n`);
  return { scene, registry, path: await scene.write("shop/compose.yaml", SHOP) };
}

test("diff plans the same for a Compose file as for the output of convert, and neither shows a value of .env", async (context) => {
  const { scene, path } = await createShop(context);
  const toml = await scene.succeed("convert", "-f", path);
  const direct = await scene.run("diff", "-f", path);
  assert.equal(direct.exitCode, 1, direct.errors);
  for (const object of ["group shop-web", "vm shop-db", "volume shop-data"])
    assert.ok(direct.output.includes(`+ ${object}`));
  assert.equal((await scene.run("diff", "-f", await scene.write("shop/shop.toml", toml))).output, direct.output);
  assert.doesNotMatch(toml + direct.output + direct.errors, /hunter2/);
});

test("the override file counts for a folder, and a problem of the cluster names its line", async (context) => {
  const { scene, path } = await createShop(context);
  const override = await scene.write("shop/compose.override.yaml", "services:\n  db:\n    stop_signal: NONE\n");
  assert.equal((await scene.run("diff", "-f", path)).exitCode, 1);
  for (const options of [
    ["-f", dirname(path)],
    ["-f", path, "-f", override],
  ]) {
    const { errors } = await scene.run("diff", ...options);
    assert.match(errors, /compose.override.yaml:3:5: vm shop-db: stop_signal: "NONE" is not a signal/);
  }
});

test("a user without the right private-ranges gets egress without the LAN, and is told so", async (context) => {
  const { api, logIn } = await startProjects(context);
  const path = join(api.directory, "shop", "compose.yaml");
  await mkdir(dirname(path));
  await using registry = await startRegistryDouble();
  await writeFile(path, `services: { web: { image: "${await publishShell(registry, "1")}" } }`);
  const ada = await logIn("ada", "--role operator --project default");
  const eve = await logIn("eve", "--role operator --project default --allow private-ranges");
  // A diff that finds differences ends with 1.
  assert.match(await ada.fail(`diff -f ${path}`), /^warning: .* you lack the right private-ranges$/m);
  assert.doesNotMatch(await eve.fail(`diff -f ${path}`), /warning/);
});

test("a folder that an image declares gets a volume, and no plan guesses while the registry is away", async (context) => {
  const { scene, registry, path } = await createShop(context, { Volumes: { "/data": {} } });
  const failOnce = (): void => registry.answerOnce(/manifests/, (_, response) => void response.writeHead(404).end());
  failOnce();
  assert.match((await scene.run("diff", "-f", path)).errors, /image shop-app was not read, so the plan lacks volumes/);
  failOnce();
  assert.notEqual((await scene.run("apply", "-f", path)).exitCode, 0);
  assert.deepEqual(scene.vmNames(), []);

  const planned = await scene.run("diff", "-f", path);
  assert.match(planned.errors, /compose.yaml:3:5: services.web.image: the image keeps data in \/data/);
  assert.match(planned.output, /^\+ volume shop-web-data$[^]*^\+ vm shop-web$/m);
  assert.match(await scene.succeed("apply", "-f", path), /^\+ volume shop-web-data$/m);
  failOnce();
  const again = await scene.run("diff", "-f", path);
  assert.match(again.errors, /image shop-app: source: it is unknown whether the source has changed/);
  assert.equal(again.output, "");
});

test("--project puts a Compose file into another project than its own", async (context) => {
  const { scene, path } = await createShop(context);
  for (const project of ["live", "staging"]) await scene.succeed("project", "create", project);
  await scene.write("shop/compose.yaml", `${SHOP.replace("8080:80", "80")}x-blixard: { project: live }`);
  await scene.succeed("apply", "-f", path, "--project", "staging");
  assert.deepEqual([scene.vmNames("staging"), scene.vmNames("live")], [["shop-db"], []]);
  await scene.succeed("apply", "-f", path, "--prune");
  assert.deepEqual([scene.vmNames("staging"), scene.vmNames("live")], [["shop-db"], ["shop-db"]]);
});

test("a service that gets a volume does not run beside its former group", async (context) => {
  const { scene } = await createShop(context);
  const path = await scene.write("shop/compose.yaml", "services: { web: { image: $IMAGE } }");
  await scene.succeed("apply", "-f", path);
  await scene.write("shop/compose.yaml", "services: { web: { image: $IMAGE, volumes: [/data] } }");
  assert.match(await scene.succeed("apply", "-f", path), /^\+ vm shop-web$/m);
  assert.equal((await scene.run("group", "list", "-o", "json")).output.includes("shop-web"), false);
});

test("a diff asks the registry about all images at once, and about each only once", async (context) => {
  const scene = await createApplyScene(context);
  const tags = ["1", "2", "3"];
  const logins = { areHeld: false, count: 0 };
  await using registry = await startRegistryDouble({
    async beforeAnswer(path) {
      if (!logins.areHeld || !path.startsWith("/token")) return;
      logins.count++;
      await waitFor("a login for each image", () => logins.count >= tags.length);
    },
  });
  const images = await Promise.all(tags.map((tag) => publishShell(registry, tag)));
  const services = images.map((image, index) => `s${index}: { image: "${image}" }`);
  const path = await scene.write("shop/compose.yaml", `services: { ${services.join(", ")} }`);
  await scene.succeed("apply", "-f", path);
  logins.areHeld = true;
  await scene.succeed("diff", "-f", path);
  assert.equal(logins.count, tags.length);
});

test("a group that gets restart: on-failure becomes a VM that can complete", async (context) => {
  const { scene } = await createShop(context);
  const path = await scene.write("shop/compose.yaml", "services: { seed: { image: $IMAGE, command: seed } }");
  await scene.succeed("apply", "-f", path);
  await scene.write("shop/compose.yaml", "services: { seed: { image: $IMAGE, command: seed, restart: on-failure } }");
  assert.match(await scene.succeed("apply", "-f", path), /^\+ vm shop-seed$/m);
  assert.equal(scene.api.cache.snapshot().findVm("shop-seed")?.intent.spec.restartPolicy, "on-failure");
  assert.equal((await scene.run("diff", "-f", path)).exitCode, 0);
});
