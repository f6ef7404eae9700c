/** Where an apply takes an image from: Docker, a registry or the web. It never takes an old image for the declared one. */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { applied, type ApplyScene, createApplyScene, refused, storedRecords } from "#test/support/apply-scene.ts";
import { installDockerDouble } from "#test/support/docker-double.ts";
import { aKernel } from "#test/support/image-files.ts";
import { publishShell } from "#test/support/published-images.ts";
import { type RegistryDoubleOptions, startRegistryDouble } from "#test/support/registry-double.ts";

async function createShop(context: TestContext, options: RegistryDoubleOptions = {}) {
  const scene = await createApplyScene(context);
  const docker = await installDockerDouble(scene);
  const registry = await startRegistryDouble(options);
  context.after(() => registry[Symbol.asyncDispose]());
  await docker.willBuild("built");
  const run = async (verb: string, service: string, more = "") =>
    scene.run(verb, "-f", await scene.write("shop/compose.yaml", `services: { web: { ${service} } }\n${more}`));
  async function apply(service: string, more = ""): Promise<string> {
    const { exitCode, errors } = await run("apply", service, more);
    assert.equal(exitCode, 0, errors);
    return errors;
  }
  return { scene, docker, registry, run, apply, name: `${registry.host}/team/app` };
}

function sourceOf({ api }: ApplyScene, image: string) {
  return api.cache.snapshot().images.get(image)?.value.source ?? assert.fail(`${image} is not imported`);
}

test("Docker builds with the containerd store, as a snap, with another builder of buildx and without buildx", async (t) => {
  const { scene, docker, run, apply } = await createShop(t);
  const build = "build: { dockerfile_inline: FROM scratch }";
  await apply(build);
  assert.match(await docker.takeBuilds(), /^build .*shop\nFROM scratch$/);
  assert.equal((await run("diff", build)).exitCode, 0);
  for (const [variable, value] of [
    ["BUILDX_BUILDER", "in-a-container"],
    ["DOCKER_BUILDKIT", "0"],
  ] as const) {
    await docker.willBuild(variable);
    scene.environment[variable] = value;
    assert.match((await run("diff", build)).output, /its source has new content/, variable);
    delete scene.environment[variable];
  }
  assert.equal((await docker.tags()).length, 1, "only the tag that keeps the layers is left");
});

test("a secret of a build comes from .env, also in the converted file, and must be set", async (t) => {
  const { scene, docker, run } = await createShop(t);
  const [build, secrets] = [
    "build: { context: github.com/acme/shop, secrets: [npm] }",
    "secrets: { npm: { environment: TOKEN } }",
  ];
  assert.match((await run("diff", build, secrets)).errors, /the secret npm needs the variable TOKEN, which is not set/);
  assert.equal(await docker.takeBuilds(), "");
  await scene.write("shop/.env", "TOKEN='from the $file'\r\n");
  await run("diff", build, secrets);
  const toml = await scene.write("shop/shop.toml", (await run("convert", build, secrets)).output);
  await scene.run("diff", "-f", toml);
  scene.environment["TOKEN"] = "from the shell";
  await run("diff", build, secrets);
  const expected = ["the $file", "the $file", "the shell"].map(
    (place) => `build https://github.com/acme/shop.git\nsecret from ${place}\n`,
  );
  assert.equal(await docker.takeBuilds(), expected.join(""));
});

test("an image of this machine comes before a stranger's with its name, and never is never pulled", async (t) => {
  const { scene, docker, registry, run, apply, name } = await createShop(t);
  const image = `image: "${await publishShell(registry, "1")}"`;
  const { errors } = await run("apply", `${image}, pull_policy: never`);
  assert.match(errors, /docker has no image .*team\/app:1, and pull_policy forbids pulling it/);
  await docker.add(`${name}:1`, "mine");
  assert.match(await apply(`${image}, pull_policy: never`), /team\/app:1 comes from docker on this machine/);
  assert.equal((await run("diff", image)).exitCode, 0);
  assert.deepEqual(registry.requests, []);

  // The containerd store lists a digest also for an image that was never pushed.
  await docker.add(`${name}:1`, "mine", `${name}@sha256:${"1".repeat(64)}`);
  assert.equal((await run("diff", image)).exitCode, 0);
  await docker.stop();
  assert.match((await run("apply", image)).errors, /cannot be looked up on this machine: docker does not work/);
  await apply(`${image}, pull_policy: always`);
  assert.equal(sourceOf(scene, "shop-app").disk, `docker://${name}:1`);
});

test("an old copy on this machine does not hide a moved tag, but pull_policy missing keeps what the cluster has", async (t) => {
  const { scene, docker, registry, run, apply, name } = await createShop(t);
  const image = `image: "${await publishShell(registry, "1")}"`;
  await apply(image);
  await docker.add(`${name}:1`, "pulled", `${name}@${sourceOf(scene, "shop-app").digest}`);
  assert.equal((await run("diff", image)).exitCode, 0);
  await publishShell(registry, "1", { User: "1" });
  assert.match((await run("diff", image)).output, /its source has new content/);
  const asked = registry.requests.length;
  assert.deepEqual(
    [(await run("diff", `${image}, pull_policy: missing`)).exitCode, registry.requests.length],
    [0, asked],
  );
});

test("a service with image and build is pulled first, and built if its registry lacks the tag", async (t) => {
  const { scene, docker, registry, run, apply, name } = await createShop(t);
  await publishShell(registry, "1");
  assert.match(await apply(`image: "${name}:1", build: .`), /team\/app:1 comes from its registry/);
  assert.deepEqual([sourceOf(scene, "shop-web-build").disk, await docker.takeBuilds()], [`docker://${name}:1`, ""]);
  assert.match((await run("diff", `image: "${name}:1", build: ., pull_policy: build`)).errors, /Building image/);

  assert.match(await apply(`image: "${name}:2", build: .`), /team\/app:2 does not exist.*Building image/s);
  await publishShell(registry, "2");
  assert.equal((await run("diff", `image: "${name}:2", build: .`)).exitCode, 0, "what was built is not missing");
  assert.match((await run("diff", `image: "${name}:1", build: .`)).errors, /comes from its registry/);
});

test("an image that release 0.2.0 has built is not replaced by one with its name in a registry", async (t) => {
  const { registry, run, apply } = await createShop(t);
  // That release ignored `image` beside `build`.
  await apply("build: .");
  assert.equal((await run("diff", `image: "${await publishShell(registry, "1")}", build: .`)).exitCode, 0);
  assert.deepEqual(registry.requests, []);
});

test("with an expired login, apply and diff fail, and name the digest that needs no registry", async (t) => {
  const { scene, docker, registry, run, apply } = await createShop(t, { login: { username: "ada", password: "1" } });
  const name = await publishShell(registry, "1");
  const toml = `[[image]]\nname = "shop-app"\nsource = "docker://${name}"\n`;
  const logIn = (password: string): string =>
    (scene.environment["DOCKER_AUTH_CONFIG"] = JSON.stringify({
      auths: { [registry.host]: { username: "ada", password } },
    }));
  logIn("1");
  await apply(`image: "${name}"`);
  const { digest } = sourceOf(scene, "shop-app");
  await docker.add(name, "pulled", `${name}@${digest}`);
  await publishShell(registry, "1", { User: "1" });
  logIn("expired");

  const before = await storedRecords(scene);
  for (const verb of ["apply", "diff"]) {
    const { exitCode, errors } = await run(verb, `image: "${name}"`);
    assert.ok(exitCode > (verb === "diff" ? 1 : 0), errors);
    assert.match(errors, /unknown whether the source has changed: .*refuses access.*docker login/s);
    assert.ok(errors.includes(`name the image ${name}@${digest}`), errors);
  }
  assert.deepEqual(await storedRecords(scene), before);
  assert.ok((await refused(scene, toml)).includes(`add digest = "${digest}"`));
  assert.equal((await run("diff", `image: "${name}@${digest}"`)).exitCode, 0);
  await applied(scene, `${toml}digest = "${digest}"`);
});

for (const tag of ["strong", "weak", "none"] as const) {
  test(`new content behind a web address is a change (ETag: ${tag})`, async (t) => {
    const scene = await createApplyScene(t);
    const served = { status: 200, content: aKernel(2048) };
    const server = createServer((_request, response) => {
      const etags = { strong: { etag: `"${hash("sha1", served.content)}"` }, weak: { etag: 'W/"1"' }, none: {} };
      response.writeHead(served.status, { ...etags[tag], "last-modified": new Date(0).toUTCString() });
      response.end(served.content);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => void server.close());
    const file = `[[image]]\nname = "own"\nkernel = "http://127.0.0.1:${(server.address() as AddressInfo).port}/k?key=s3cret"\n`;
    await applied(scene, file);
    const unchanged = await scene.diff(file);
    assert.equal(unchanged.exitCode, 0);
    assert.equal(/Downloading \S+\/k to compare/.test(unchanged.errors), tag !== "strong");

    served.content = Buffer.concat([served.content.subarray(0, -1), Buffer.from("2")]);
    assert.match((await scene.diff(file)).output, /its source has new content/);
    await applied(scene, file);
    assert.equal(sourceOf(scene, "own").digest, `sha256:${hash("sha256", served.content)}`);
    await rm(join(scene.api.directory, "cache"), { recursive: true });
    assert.equal((await scene.diff(file)).exitCode, 0, "another machine finds no change");

    served.status = 403;
    const errors = await refused(scene, file);
    assert.match(errors, /unknown whether the source has changed: .*403/);
    assert.doesNotMatch(errors, /s3cret/);
    assert.ok((await scene.diff(file)).exitCode > 1);
  });
}
