/** An apply builds its images with the real buildah. A script stands in for a Docker whose engine does not run. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { chmod, mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { applied, type ApplyScene, createApplyScene, refused } from "#test/support/apply-scene.ts";
import { hasRoot } from "#test/support/capability.ts";

const FILE = '[[image]]\nname = "web"\nbuild = { context = "web", args = { GREETING = "hello, $USER" } }\n';
const DOCKERFILE = `FROM scratch
COPY base /base
ARG GREETING
ENV GREETING=$GREETING
COPY page /page
HEALTHCHECK CMD ["/base"]
CMD ["/base"]
`;

/** The PATH has no other programs than those that the test puts there. */
async function useOwnPrograms(scene: ApplyScene): Promise<string> {
  const folder = join(scene.api.directory, "bin");
  await mkdir(folder);
  scene.environment["PATH"] = folder;
  await scene.write("web/Dockerfile", DOCKERFILE);
  return folder;
}

async function addStoppedDocker(scene: ApplyScene): Promise<void> {
  await chmod(await scene.write("bin/docker", "#!/bin/sh\necho 'Is the docker daemon running?' >&2; exit 1\n"), 0o755);
}

test("without a builder that works, the error says what to install", async (t) => {
  const scene = await createApplyScene(t);
  await useOwnPrograms(scene);
  assert.match(
    await refused(scene, FILE),
    /shop.toml:3:1: image web: build: .*no builder is installed.*Install Docker/s,
  );
  await addStoppedDocker(scene);
  assert.match(await refused(scene, FILE), /docker does not work \(Is the docker daemon running\?\)/);
  assert.match(await refused(scene, FILE.replace('"web", args', '"wbe", args')), /there is no folder wbe/);
  assert.match(await refused(scene, `${FILE}source = "web.tar"`), /an image that is built has no other source/);
});

test("an image is built, and a change of its folder imports only the new layer", async (t) => {
  if (!hasRoot(t)) return;
  const scene = await createApplyScene(t);
  const folder = await useOwnPrograms(scene);
  await addStoppedDocker(scene);
  await symlink(findTool("buildah", { path: process.env["PATH"] ?? "" }), join(folder, "buildah"));
  const storage = `[storage]\ndriver = "vfs"\ngraphroot = "${folder}/../storage"\nrunroot = "${folder}/../running"\n`;
  scene.environment["CONTAINERS_STORAGE_CONF"] = await scene.write("storage.conf", storage);
  scene.environment["BUILDAH_ISOLATION"] = "chroot";
  const readImage = () => scene.api.cache.snapshot().images.get("web")?.value ?? assert.fail("it is imported");
  const layersOf = () => readImage().files.flatMap(({ role, sha256 }) => (role === "layers" ? sha256 : []));

  await scene.write("web/base", randomBytes(8 * 2 ** 20));
  assert.match(await refused(scene, FILE), /page.*`buildah build` has failed/s);
  await scene.write("web/page", "one");
  assert.match(await applied(scene, FILE), /^\+ image web$/m);
  const [base] = layersOf();
  assert.match(readImage().commandLine, /health_check=yes/);
  assert.equal((await scene.diff(FILE)).exitCode, 0);

  await scene.write("web/page", "two");
  const { exitCode, output, errors } = await scene.apply(FILE);
  assert.equal(exitCode, 0, errors);
  assert.match(output, /its source has new content/);
  assert.match(errors, /importing.* of [\d.]+ KiB/);
  assert.equal(layersOf()[0], base);
});
