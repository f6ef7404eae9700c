// Which stack a Compose file means, through the commands and the real API.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cp, mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { storedRecords, vmTable } from "#test/support/apply-scene.ts";
import { createStackScene } from "#test/support/stack-scene.ts";

const application = (password: string, ...more: readonly string[]): string => `services:
  db: { image: $IMAGE, volumes: [data:/data], environment: { PASSWORD: ${password} } }
  ${more.join("\n  ")}
volumes: { data: }
`;
const WEB =
  'web: { image: $IMAGE, ports: ["8080:80"], x-blixard: { route: { host: shop.example.com, https: false } } }';

async function clone(cwd: string, origin: string): Promise<void> {
  await mkdir(cwd, { recursive: true });
  execFileSync("git", ["init", "--quiet"], { cwd, stdio: "ignore" });
  execFileSync("git", ["remote", "add", "origin", origin], { cwd });
}

test("another application in a folder with the same name is refused, until it has a name", async (context) => {
  const scene = await createStackScene(context);
  await scene.up("blog/docker", application("one", "web: { image: $IMAGE }"));
  const before = await storedRecords(scene);
  const alike = [application("one", "web: { image: $IMAGE }"), application("two", "web: { image: $IMAGE }")];
  for (const other of [...alike, application("one", "api: { image: $IMAGE }")]) {
    const { exitCode, errors } = await scene.tryUp("shop/docker", other, "--prune");
    assert.notEqual(exitCode, 0);
    assert.match(errors, /stack docker may be another application \(applied from \S+blog.docker.*`name: NAME`/s);
  }
  assert.deepEqual(await storedRecords(scene), before);
  await scene.up("shop/docker", `name: shop\n${application("two")}`, "--prune");
  assert.deepEqual(
    (await scene.stacks()).map(({ name, volumes }) => [name, volumes]),
    [
      ["docker", ["docker-data"]],
      ["shop", ["shop-data"]],
    ],
  );
});

test("other checkouts change the same stack, and the same file in another repository does not", async (context) => {
  const scene = await createStackScene(context);
  const at = (folder: string): string => join(scene.api.directory, folder);
  await clone(at("ada/app"), "git@example.com:team/shop.git");
  await clone(at("ci/app"), "https://example.com/team/shop");
  await clone(at("ci/workspace"), "https://example.com/team/shop");
  await clone(at("blog/app"), "https://example.com/team/blog");
  await scene.up("ada/app", application("one", "web: { image: $IMAGE }"));
  const copy = application("one", "web: { image: $IMAGE, command: new }", "mail: { image: $IMAGE }");
  assert.match((await scene.tryUp("copy/app", copy)).errors, /apply it once with `-p app`/);
  await scene.up("copy/app", copy, "-p", "app");
  await scene.up("copy/app", copy);
  const last = application("two", "mail: { image: $IMAGE }");
  await scene.up("ci/app", last, "--prune");
  assert.deepEqual(scene.objects(), ["group app-mail", "network app", "vm app-db", "volume app-data"]);
  assert.match((await scene.tryUp("blog/app", last)).errors, /may be another application/);
  assert.match((await scene.tryUp("ci/workspace", last)).errors, /this file runs as stack app .*`name: app`/s);
});

test("a renamed folder keeps its stack and its volumes, and its old name is no claim on them", async (context) => {
  const scene = await createStackScene(context);
  const at = (folder: string): string => join(scene.api.directory, folder);
  const text = application("one", WEB, "files: { image: $IMAGE, volumes: [./uploads:/uploads] }");
  await scene.up("app", text);
  const before = scene.objects();
  await rename(at("app"), at("shop"));
  const { output, errors } = await scene.tryUp("shop", text, "--prune");
  assert.match(errors, /This folder is stack app, which keeps its name/);
  assert.match(output, /^0 created, 0 updated/);
  assert.deepEqual(scene.objects(), before);
  assert.match((await scene.tryUp("colleague/shop", text)).errors, /this file runs as stack app .*`name: app`/s);
  await scene.up("colleague/shop", `name: app\n${text}`);
  assert.deepEqual(scene.objects(), before);
  assert.match((await scene.tryUp("app", application("two", "web: { image: $IMAGE }"))).errors, /another application/);

  await cp(at("colleague/shop"), at("elsewhere"), { recursive: true });
  await rm(at("colleague/shop"), { recursive: true });
  assert.match(
    (await scene.tryUp("elsewhere", text)).errors,
    /looks like stack app, whose file \S+ is gone.*`name: app`/s,
  );
});

test("a changed name names the earlier stack, and -p starts a second one with other addresses", async (context) => {
  const scene = await createStackScene(context);
  const text = application("one", WEB);
  await scene.up("shop", `name: shop\n${text}`);
  const { errors } = await scene.tryUp("shop", `name: store\n${text}`);
  assert.match(errors, /this file runs as stack shop .*`name: shop`.*`-p store`/s);
  assert.match(
    (await scene.tryUp("other", `name: store\n${text}`)).errors,
    /used by service web of stack shop.*`name: shop`/,
  );

  const addressesOf = async (name: string, project?: string) => {
    const status = (await scene.stack(name, project)).services.find((service) => service.name === "web")?.status;
    return [status?.ports.map(({ hostPort }) => hostPort).join(), status?.urls.join()];
  };
  const notes = await scene.up("shop", `name: shop\n${text}`, "-p", "review");
  const review = await addressesOf("review");
  assert.match(
    notes,
    new RegExp(`port ${review[0]} instead of 8080\n  review.shop.example.com instead of shop.example.com`),
  );
  assert.equal(review[1], "http://review.shop.example.com/");
  await scene.succeed("project", "create", "staging");
  await scene.up("shop", `name: shop\n${text}`, "--project", "staging");
  assert.equal((await addressesOf("shop", "staging"))[1], "http://staging.shop.example.com/");
  assert.deepEqual(await addressesOf("shop"), ["8080", "http://shop.example.com/"]);

  await scene.up("shop", `name: shop\n${application("one")}`, "--prune");
  await scene.up("shop", `name: shop\n${text}`, "-p", "review");
  assert.deepEqual(await addressesOf("review"), review, "it does not take what the first one has given up");
  const unrelated = `services: { api: { image: $IMAGE, ports: ["${review[0]}:80"] } }`;
  assert.match(
    (await scene.tryUp("blog", unrelated, "-p", "blog")).errors,
    /used by service web of stack review. Choose/,
  );
});

test("no stack gets the VM or the volume of another one while that declares it", async (context) => {
  const scene = await createStackScene(context);
  const text = "services: { db: { image: $IMAGE, volumes: [data:/data] } }\nvolumes: { data: { name: orders } }";
  await scene.up("shop", text);
  assert.match(
    (await scene.tryUp("shop", text, "-p", "review")).errors,
    /volume orders belongs to stack shop.*external/,
  );
  const apply = async (set: string, tables: string) =>
    scene.run("apply", "-f", await scene.write(`${set}.toml`, `set = "${set}"\n${tables}`));
  assert.match((await apply("one", vmTable("shop-db"))).errors, /VM shop-db belongs to stack shop/);
  await apply("one", vmTable("mail") + vmTable("web"));
  assert.match(
    (await apply("two", vmTable("mail"))).errors,
    /VM mail belongs to stack one.*first apply the file of one without it/,
  );
  await apply("one", vmTable("web"));
  assert.equal((await apply("two", vmTable("mail"))).exitCode, 0);
});

test("applies name their stack, and undo takes back that of the folder", async (context) => {
  const scene = await createStackScene(context);
  for (const folder of ["blog", "shop"]) {
    await scene.up(folder, "services: { web: { image: $IMAGE } }");
    await scene.up(folder, "services: { web: { image: $IMAGE }, mail: { image: $IMAGE } }");
  }
  assert.match(await scene.succeed("applies"), /STACK[^]* shop [^]* blog /);
  assert.match((await scene.run("undo")).errors, /the undo could mean shop \(apply \w+\)(,| and) blog .*--stack NAME/s);
  const before = process.cwd();
  process.chdir(join(scene.api.directory, "blog"));
  const { errors } = await scene.run("undo").finally(() => process.chdir(before));
  assert.match(errors, /Undoing apply \w+ of stack blog/);
  await scene.settled();
  assert.deepEqual(
    scene.objects().filter((each) => each.endsWith("mail")),
    ["group shop-mail"],
  );
  assert.match(await scene.succeed("undo", "--stack", "shop", "--dry-run"), /of stack shop[^]*- group shop-mail/);
});

test("a missing project is reported once", async (context) => {
  const scene = await createStackScene(context);
  const { errors } = await scene.tryUp("shop", application("one", WEB), "--project", "nowhere");
  assert.equal(errors.match(/no project nowhere/g)?.length, 1, errors);
});
