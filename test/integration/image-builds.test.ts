/** An apply builds its images with the real buildah and Podman. A script stands in for a Docker whose engine does not run. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { chmod, copyFile, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { findTool } from "#process/find-tool.ts";
import { applied, type ApplyScene, createApplyScene, refused } from "#test/support/apply-scene.ts";
import { hasRoot } from "#test/support/capability.ts";
import { imageTools } from "#test/support/image-files.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";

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

/** The builder has an empty store, and knows no registry. Its name on the PATH is `name`. */
async function addRealBuilder(scene: ApplyScene, program: string, name: string): Promise<void> {
  const { directory } = scene.api;
  const path = findTool(program, { path: process.env["PATH"] ?? "" });
  // This is what the package podman-docker installs.
  const notice = name === program ? "" : "echo Emulate Docker CLI using podman. >&2";
  const script = `#!/bin/sh\n${notice}\nPATH=/usr/sbin:/usr/bin:/sbin:/bin exec ${path} "$@"\n`;
  await chmod(await scene.write(`bin/${name}`, script), 0o755);
  const storage = `[storage]\ndriver = "vfs"\ngraphroot = "${directory}/storage"\nrunroot = "${directory}/running"\n`;
  const engine = `[engine]\ntmp_dir = "${directory}/engine"\nevents_logger = "none"\ncgroup_manager = "cgroupfs"\n`;
  Object.assign(scene.environment, {
    CONTAINERS_STORAGE_CONF: await scene.write("storage.conf", storage),
    CONTAINERS_CONF: await scene.write("containers.conf", engine),
    CONTAINERS_REGISTRIES_CONF: await scene.write("registries.conf", ""),
    BUILDAH_ISOLATION: "chroot",
  });
}

for (const [program, name] of [
  ["buildah", "buildah"],
  ["podman", "podman"],
  ["podman", "docker"],
] as const) {
  test(`${program} as \`${name}\` builds an image, and a change of its folder imports only the new layer`, async (t) => {
    if (!hasRoot(t)) return;
    const scene = await createApplyScene(t);
    await useOwnPrograms(scene);
    await addStoppedDocker(scene);
    await addRealBuilder(scene, program, name);
    const readImage = () => scene.api.cache.snapshot().images.get("web")?.value ?? assert.fail("it is imported");
    const layersOf = () => readImage().files.flatMap(({ role, sha256 }) => (role === "layers" ? sha256 : []));

    await scene.write("web/base", randomBytes(8 * 2 ** 20));
    assert.match(await refused(scene, FILE), new RegExp(`page.*\`${name} build\` has failed`, "s"));
    await scene.write("web/page", "one");
    assert.match(await applied(scene, FILE), /^\+ image web$/m);
    const [base] = layersOf();
    assert.match(readImage().commandLine, /health_check=yes/);
    assert.equal((await scene.diff(FILE)).exitCode, 0);

    await scene.write("web/page", "two");
    const { exitCode, output, errors } = await scene.apply(FILE);
    assert.equal(exitCode, 0, errors);
    assert.match(output, /~ image web\n +its name stands for the new version/);
    assert.match(errors, /importing.* of [\d.]+ KiB/);
    assert.equal(layersOf()[0], base);
  });

  test(`${program} as \`${name}\` gets a secret of .env, has local images, and explains a short name`, async (t) => {
    if (!hasRoot(t)) return;
    const scene = await createApplyScene(t);
    const folder = await useOwnPrograms(scene);
    await addRealBuilder(scene, program, name);
    await using registry = await startRegistryDouble();
    const diff = async (service: string) => {
      const text = `services: { web: ${service} }\nsecrets: { key: { environment: KEY } }`;
      return (await scene.run("diff", "-f", await scene.write("web/compose.yaml", text))).errors;
    };
    await scene.write("web/.env", "KEY=from-the-file\n");
    await copyFile(findTool("busybox", imageTools.tools), join(scene.api.directory, "web", "sh"));
    const steps = [
      "FROM scratch",
      "COPY sh /bin/sh",
      'RUN --mount=type=secret,id=key read k </run/secrets/key; echo "got $$k"',
    ];
    const inline = JSON.stringify(steps.join("\n"));
    assert.match(await diff(`{ build: { dockerfile_inline: ${inline}, secrets: [key] } }`), /^got from-the-file$/m);
    assert.match(await diff("{ build: { dockerfile_inline: FROM no-such-base } }"), /Write the whole name after FROM/);

    const image = await publishShell(registry, "1");
    await scene.write("web/Dockerfile", "FROM scratch\nCOPY sh /bin/sh\n");
    const run = (...args: string[]) => promisify(execFile)(join(folder, name), args, { env: scene.environment });
    await run("pull", "--tls-verify=false", image);
    assert.doesNotMatch(await diff(`{ image: "${image}" }`), /on this machine|error/);
    await run("build", `--tag=${image}`, join(scene.api.directory, "web"));
    const own = await diff(`{ image: "${image}" }`);
    assert.ok(own.includes(`${image} comes from ${name} on this machine`) && !/error|not read/.test(own), own);
  });
}
