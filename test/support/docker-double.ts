/**
 * A program `docker` for tests, because no engine can run in them. It has the traits of real installations that are hardest
 * to work with:
 *
 * - The containerd store knows an image by its manifest, but `--iidfile` gets the digest of its config (docker/buildx#3952).
 * - The builder of BUILDX_BUILDER keeps the result to itself without `--load` (build/opt.go of docker/buildx).
 * - With DOCKER_BUILDKIT=0, the classic builder runs, which lacks that option (cmd/docker/builder.go of docker/cli).
 * - Ubuntu's snap has its own /tmp, and cannot open hidden folders (canonical/docker-snap#334). So this program opens no file
 *   of `--output`, `--iidfile` or `--file` outside the context.
 */
import { hash } from "node:crypto";
import { chmod, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import type { ApplyScene } from "./apply-scene.ts";
import { archiveOfLayers, tarOf } from "./layer-image.ts";

const SCRIPT = `#!/bin/sh
PATH=/usr/bin:/bin
store=$(dirname "$0")/../docker
fail() { echo "$1" >&2; exit 1; }
tag() { echo "$store/tags/$(echo "$1" | tr / +)"; }
[ -e "$store/stopped" ] && fail 'Is the docker daemon running?'
for last; do :; done
for word; do
  case $word in
    --output=* | --iidfile=* | --file=/*) case $word in "--file=$last"/*) ;; *) fail "$word: permission denied" ;; esac ;;
    --load) [ "$DOCKER_BUILDKIT" = 0 ] && fail 'unknown flag: --load'; loads=yes ;;
  esac
done
case "$1 $2" in
  'version '*) echo 29.0.0 ;;
  'build --help') [ "$DOCKER_BUILDKIT" = 0 ] || echo '      --load    Shorthand for "--output=type=docker"' ;;
  'build '*)
    echo "build $last" >>"$store/builds"
    for word; do
      case $word in
        --file=-) cat >>"$store/builds" ;;
        --secret=*,env=*) echo "secret $(printenv "\${word##*env=}")" >>"$store/builds" ;;
        --tag=*) [ -n "$BUILDX_BUILDER" ] && [ -z "$loads" ] || cp "$store/next" "$(tag "\${word#--tag=}")" ;;
      esac
    done ;;
  'image inspect')
    [ -e "$(tag "$last")" ] || fail "Error response from daemon: No such image: $last"
    case $3 in *.Id*) head -n 1 "$(tag "$last")" ;; *) tail -n 1 "$(tag "$last")" ;; esac ;;
  'save '*) cat "$store/\${last#sha256:}" 2>/dev/null || fail "Error response from daemon: No such image: $last" ;;
  'rmi '*) rm "$(tag "$last")" ;;
  *) fail "unknown command: $1" ;;
esac
`;

/** Afterwards, it is the only program on the scene's PATH. An image's version is the content of its file `/version`. */
export async function installDockerDouble(scene: ApplyScene) {
  const folder = join(scene.api.directory, "docker");
  await mkdir(join(folder, "tags"), { recursive: true });
  await chmod(await scene.write("bin/docker", SCRIPT), 0o755);
  scene.environment["PATH"] = join(scene.api.directory, "bin");

  async function store(name: string, version: string, digests: readonly string[]): Promise<void> {
    const files = [
      { name: "bin/app", mode: 0o755, content: "app" },
      { name: "version", content: version },
    ];
    const archive = archiveOfLayers([tarOf(files)]);
    const id = hash("sha256", archive);
    await scene.write(`docker/${id}`, archive);
    await scene.write(`docker/${name}`, `sha256:${id}\n${JSON.stringify(digests)}\n`);
  }

  return {
    /** All later builds have this result. */
    willBuild: (version: string) => store("next", version, []),
    /** @param digests its `RepoDigests` */
    add: (name: string, version: string, ...digests: readonly string[]) =>
      store(`tags/${name.replaceAll("/", "+")}`, version, digests),
    tags: () => readdir(join(folder, "tags")),
    /** Returns the context, the secrets and the inline Dockerfile of each build since the last call. */
    async takeBuilds(): Promise<string> {
      const text = await readFile(join(folder, "builds"), "utf8").catch(() => "");
      await rm(join(folder, "builds"), { force: true });
      return text;
    },
    stop: () => scene.write("docker/stopped", ""),
  };
}
