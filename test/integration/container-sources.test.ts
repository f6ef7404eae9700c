/** Imports container images from a real registry, and from a directory that other tools have written. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rename, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { openLayoutDirectory } from "#cli/registry/layout-directory.ts";
import { pullContainerImage } from "#cli/registry/pull-image.ts";
import type { ImageStore } from "#image/image-store.ts";
import { findTool } from "#process/find-tool.ts";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { hasRoot } from "#test/support/capability.ts";
import { pushLayout, writeContainerImage } from "#test/support/container-image.ts";
import { startDockerRegistry } from "#test/support/docker-registry.ts";
import { aKernel, imageTools, openImageStore, flattenDisk } from "#test/support/image-files.ts";

const run = promisify(execFile);
const never = new AbortController().signal;
let directory: string;
let images: ImageStore;

before(async () => {
  directory = await mkdtemp(join(tmpdir(), "blixard-sources-"));
  images = await openImageStore(join(directory, "images"));
});
after(async () => {
  await images.stop();
  await rm(directory, { recursive: true });
});

interface Archive {
  readonly sizeBytes: number;
  read(): AsyncIterable<Uint8Array>;
}

async function readAdded({ sizeBytes, read }: Archive): Promise<string> {
  const kernel = aKernel(2048);
  const files = [
    { role: "kernel", sizeBytes: kernel.length },
    { role: "disk", sizeBytes },
  ];
  async function* data(): AsyncIterable<Uint8Array> {
    yield kernel;
    yield* read();
  }
  using imported = await images.import({ name: "app", files, operationId: "op" }, data(), never);
  const { disk } = await images.materialize(imported.manifest, never);
  await flattenDisk(disk, join(directory, "disk.raw"));
  return (await run("debugfs", ["-R", "cat /added", "disk.raw"], { cwd: directory })).stdout;
}

test("a container image is pulled from a registry with a password", async (context) => {
  if (!hasRoot(context)) return;
  await writeContainerImage(directory);
  await using registry = await startDockerRegistry(directory);
  await pushLayout(join(directory, "layers"), registry, { repository: "team/app", tag: "v1" });
  const home = join(directory, "home");
  await mkdir(join(home, ".docker"), { recursive: true });
  const auths = { [registry.host]: { auth: registry.auth } };
  await writeFile(join(home, ".docker", "config.json"), JSON.stringify({ auths }));
  const progress: (number | undefined)[] = [];
  const image = await pullContainerImage(`docker://${registry.host}/team/app:v1`, {
    io: { environment: { HOME: home, BLIXARD_CACHE_DIR: home }, processId: 2 ** 30, now: () => Date.now() },
    signal: never,
    onProgress: (bytes, totalBytes) => progress.push(bytes, totalBytes),
    authFile: undefined,
    plainHttp: false,
  });
  assert.equal(progress.at(-1), progress.at(-2), "the progress ends with the whole size");
  assert.equal(await readAdded(image), "new");
});

test("an export pins a container image by its digest, which a new cluster gets after the tag has moved", async (context) => {
  if (!hasRoot(context)) return;
  const [first, second] = [await createApplyScene(context), await createApplyScene(context)];
  const folder = first.api.directory;
  await using registry = await startDockerRegistry(folder);
  const push = async (command: string): Promise<void> => {
    await writeContainerImage(folder, ["-c", command]);
    await pushLayout(join(folder, "layers"), registry, { repository: "team/app", tag: "latest" });
  };
  const auths = { [registry.host]: { auth: registry.auth } };
  await first.write(".docker/config.json", JSON.stringify({ auths }));
  for (const { environment } of [first, second]) environment["HOME"] = folder;
  await push("id");
  const file = await first.write(
    "shop.toml",
    `[[image]]\nname = "pulled"\nsource = "docker://${registry.host}/team/app"`,
  );
  await first.succeed("apply", "-f", file);
  const exported = await first.succeed("export");
  assert.match(exported, /team\/app"\ndigest = "sha256:/);
  await push("date");
  await second.succeed("apply", "-f", await second.write("shop.toml", exported));
  assert.equal(await second.succeed("export"), exported);
});

test("a container image is read from a directory, by its tag if there are several", async (context) => {
  if (!hasRoot(context)) return;
  await writeContainerImage(directory);
  assert.equal(await readAdded(await openLayoutDirectory(join(directory, "layers"), undefined)), "new");
  const umoci = findTool("umoci", imageTools.tools);
  await run(umoci, ["tag", "--image", "layers:app", "old"], { cwd: directory });
  await run(umoci, ["config", "--image", "layers:app", "--config.user", "root"], { cwd: directory });
  await assert.rejects(openLayoutDirectory(join(directory, "layers"), undefined), {
    code: "IMAGE_INVALID",
    message: /has several images: .*old/,
  });
  await assert.rejects(openLayoutDirectory(join(directory, "layers"), "new"), {
    message: /no image "new", only: .*old/,
  });
  assert.equal(await readAdded(await openLayoutDirectory(join(directory, "layers"), "old")), "new");
  // A link could make an import send any file of this machine.
  await rename(join(directory, "layers", "blobs"), join(directory, "elsewhere"));
  await symlink("../elsewhere", join(directory, "layers", "blobs"));
  await assert.rejects(openLayoutDirectory(join(directory, "layers"), "old"), { code: "IMAGE_INVALID" });
  await rm(join(directory, "layers", "blobs"));
  await rename(join(directory, "elsewhere"), join(directory, "layers", "blobs"));
});
