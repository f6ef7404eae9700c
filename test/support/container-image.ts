/** Builds a container image with umoci: files, and a second layer that changes them. */
import { execFile } from "node:child_process";
import { chmod, chown, copyFile, mkdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { findTool } from "#process/find-tool.ts";
import type { DockerRegistry } from "./docker-registry.ts";
import { imageTools } from "./image-files.ts";

/**
 * Writes the layout `layers` with the image `app` to the directory. Its program is a shell with these arguments, which
 * runs as the user `web` in `/srv`, and is stopped with SIGQUIT.
 */
export async function writeContainerImage(directory: string, command: readonly string[] = ["-c", "id"]): Promise<void> {
  const umoci = async (...args: readonly string[]): Promise<void> => {
    await promisify(execFile)(findTool("umoci", imageTools.tools), args, { cwd: directory });
  };
  const root = join(directory, "bundle", "rootfs");
  await rm(join(directory, "layers"), { recursive: true, force: true });
  await umoci("init", "--layout", "layers");
  await umoci("new", "--image", "layers:app");
  await umoci("unpack", "--image", "layers:app", "bundle");
  for (const folder of ["bin", "etc", "run/app"]) await mkdir(join(root, folder), { recursive: true });
  await chown(join(root, "run/app"), 1000, 1000);
  await copyFile(findTool("busybox", imageTools.tools), join(root, "bin", "sh"));
  // Almost every image contains setuid programs, and some contain devices.
  await copyFile(findTool("busybox", imageTools.tools), join(root, "bin", "su"));
  await chmod(join(root, "bin", "su"), 0o4755);
  await promisify(execFile)("mknod", [join(root, "console"), "c", "5", "1"]);
  await writeFile(join(root, "etc", "passwd"), "web:x:1000:1000::/srv:/bin/sh\n");
  await writeFile(join(root, "removed"), "old");
  await symlink("/etc", join(root, "outside"));
  await umoci("repack", "--refresh-bundle", "--image", "layers:app", "bundle");
  await rm(join(root, "removed"));
  await writeFile(join(root, "added"), "new");
  await umoci("repack", "--image", "layers:app", "bundle");
  const settings = {
    user: "web",
    workingdir: "/srv",
    env: "GREETING=it's me",
    entrypoint: "sh",
    stopsignal: "SIGQUIT",
  };
  await umoci(
    ...["config", "--image", "layers:app"],
    ...Object.entries(settings).flatMap(([name, value]) => [`--config.${name}`, value]),
    ...command.flatMap((word) => ["--config.cmd", word]),
  );
  await rm(join(directory, "bundle"), { recursive: true });
}

interface Manifest {
  readonly manifests?: readonly { readonly digest: string; readonly mediaType: string }[];
  readonly config?: { readonly digest: string };
  readonly layers?: readonly { readonly digest: string }[];
}

/** Pushes the first image of the layout. */
export async function pushLayout(
  layout: string,
  registry: Pick<DockerRegistry, "push">,
  { repository, tag }: { readonly repository: string; readonly tag: string },
): Promise<void> {
  const read = (digest: string): Promise<Buffer> => readFile(join(layout, "blobs", digest.replace(":", "/")));
  const index = JSON.parse(await readFile(join(layout, "index.json"), "utf8")) as Manifest;
  const { digest = "", mediaType = "" } = index.manifests?.[0] ?? {};
  const manifest = await read(digest);
  const { config, layers = [] } = JSON.parse(manifest.toString()) as Manifest;
  for (const blob of [...layers, config]) await registry.push(repository, await read(blob?.digest ?? ""));
  await registry.push(repository, manifest, { tag, mediaType });
}
