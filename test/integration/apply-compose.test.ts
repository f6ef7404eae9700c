// Compose files through the commands and the real API. No image is fetched, because nothing is applied.
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { startProjects } from "#test/support/project-scene.ts";

const SHOP = `services:
  web:
    image: registry.invalid/shop
    ports: ["8080:80"]
    environment: { URL: "postgres://shop:\${PASSWORD}@db" }
    depends_on: [db]
  db:
    image: registry.invalid/db
    command: serve --password \${PASSWORD}
    volumes: [data:/data]
volumes:
  data:
`;

test("diff plans the same for a Compose file as for the output of convert, and neither shows a value of .env", async (context) => {
  const scene = await createApplyScene(context);
  await scene.write("shop/.env", "PASSWORD=hunter2\n");
  const path = await scene.write("shop/compose.yaml", SHOP);
  const toml = await scene.succeed("convert", "-f", path);
  const direct = await scene.run("diff", "-f", path);
  assert.equal(direct.exitCode, 1, direct.errors);
  for (const object of ["group shop-web", "vm shop-db", "volume shop-data"])
    assert.ok(direct.output.includes(`+ ${object}`));
  assert.equal((await scene.run("diff", "-f", await scene.write("shop/shop.toml", toml))).output, direct.output);
  assert.doesNotMatch(toml + direct.output + direct.errors, /hunter2/);
});

test("the override file counts for a folder, and a problem of the cluster names its line", async (context) => {
  const scene = await createApplyScene(context);
  const path = await scene.write("shop/compose.yaml", SHOP);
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
  await writeFile(path, "services: { web: { image: registry.invalid/shop } }");
  const ada = await logIn("ada", "--role operator --project default");
  const eve = await logIn("eve", "--role operator --project default --allow private-ranges");
  // A diff that finds differences ends with 1.
  assert.match(await ada.fail(`diff -f ${path}`), /^warning: .* you lack the right private-ranges\nMemory: .*\n$/);
  assert.equal(await eve.fail(`diff -f ${path}`), "");
});
