/** The folder of a reader of docs/tutorials/compose.md, and a shell in it. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdir, writeFile } from "node:fs/promises";
import { delimiter, dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { unlessAborted } from "#base/waiting.ts";
import { findTool } from "#process/find-tool.ts";
import { readSnippets } from "#test/docs/follow-documents.ts";
import { daemonFaultSignal } from "#test/support/daemon-watch.ts";
import { buildNginxImage, buildPostgresImage, buildRedisImage, buildShopImage } from "#test/support/example-images.ts";
import { imageTools } from "#test/support/image-files.ts";
import { publishLayout } from "#test/support/published-images.ts";
import type { RegistryDouble } from "#test/support/registry-double.ts";
import { RELEASE_TIMEOUT_MS } from "./shop.ts";
import type { ClusterMachine, TestCluster } from "./test-cluster.ts";

const BIN_DIR = resolve(import.meta.dirname, "../../../bin");
const PASSWORD = "hunter2";
const snippets = readSnippets("docs/tutorials/compose.md");

const FILES = {
  ".env": `DB_PASSWORD=${PASSWORD}\n`,
  Dockerfile: `FROM scratch
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY compiled/shop /app/shop
COPY bin /app/bin
WORKDIR /app
CMD ["bin/server"]
`,
  "nginx.conf": `events {}
http {
  access_log off;
  server { location / { proxy_pass http://web:8080; } }
}
`,
  "bin/server": "#!/bin/sh\nexec ./shop\n",
  "bin/migrate": "#!/bin/sh\nexec ./shop migrate\n",
  "bin/worker": `#!/bin/sh
while sleep 2; do
  for file in uploads/*; do
    [ -s "$file" ] && printf 'RPUSH uploads %s\\nQUIT\\n' "$(cat "$file")" | nc -w 20 queue 6379 | grep '^:' && rm "$file" && sync
  done
done
`,
  "uploads/first": "moved-in\n",
};

export async function openComposeTutorial(cluster: Pick<TestCluster, "machine" | "network">, registry: RegistryDouble) {
  const home = cluster.machine(1).node.directory;
  const folder = join(home, "shop");
  const compose = blockOf("yaml compose")
    .replace(/nginx:[\d.]+/, await publishLayout(registry, "nginx", await buildNginxImage()))
    .replace(/postgres:\d+/, await publishLayout(registry, "postgres", await buildPostgresImage()))
    .replace(/redis:\d+/, await publishLayout(registry, "redis", await buildRedisImage()));
  const files = { ...FILES, "compose.yaml": compose, "cluster.yaml": blockOf("yaml file=cluster.yaml") };
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text, { mode: name.startsWith("bin/") ? 0o755 : 0o644 });
  }
  await copyFile(findTool("busybox", imageTools.tools), join(folder, "busybox"));
  const unpack = ["raw", "unpack", `--image=${await buildShopImage()}:shop`, join(folder, "compiled")];
  await promisify(execFile)(findTool("umoci", imageTools.tools), unpack);
  const storage = join(home, "storage.conf");
  await writeFile(storage, `[storage]\ndriver = "vfs"\ngraphroot = "${home}/storage"\nrunroot = "${home}/running"\n`);

  const environment = { BLIXARD_BUILDER: "buildah", BUILDAH_ISOLATION: "chroot", CONTAINERS_STORAGE_CONF: storage };
  return openShell(cluster, folder, "sh compose", environment);
}

/** Returns the text of the first or last block with these words after its fence. */
export function blockOf(info: string, position: 0 | -1 = 0): string {
  return snippets.filter((snippet) => snippet.info === info).at(position)?.text ?? assert.fail(info);
}

/** @param info the words after the fence of the blocks that the test follows */
export function openShell(cluster: Pick<TestCluster, "network">, folder: string, info: string, environment: object) {
  /** `curl` runs on the machine. All else runs beside the test, as on a laptop. */
  async function attempt({ node, number }: ClusterMachine, script: string) {
    const curl = `curl() { ${quoteWordsForShell(cluster.network.prefix(number))} curl --silent --show-error "$@"; }`;
    const env = {
      ...process.env,
      ...node.environment,
      ...{ PATH: [BIN_DIR, process.env["PATH"]].join(delimiter), BLIXARD_DATA_DIR: node.dataDirectory },
      ...environment,
      PGPASSWORD: PASSWORD,
    };
    const lines = ["exec 2>&1 </dev/null", "trap 'kill $(jobs -p) 2>/dev/null || :; wait' EXIT", curl, script];
    const shell = spawn("bash", ["-euc", lines.join("\n")], { cwd: folder, env, timeout: RELEASE_TIMEOUT_MS });
    let output = "";
    shell.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
    await unlessAborted(once(shell, "close"), daemonFaultSignal()).finally(() => shell.kill());
    if (script.includes(" up -d")) console.log(output);
    assert.ok(!output.includes(PASSWORD), output);
    return { exitCode: shell.exitCode, output };
  }

  const blocks = snippets.filter((snippet) => snippet.info === info).map(({ text }) => text);
  return {
    folder,
    /** These have not been taken yet. */
    blocks,
    nextBlock: (): string => blocks.shift() ?? assert.fail("the tutorial has no more commands"),
    attempt,
    async run(machine: ClusterMachine, script: string): Promise<string> {
      const { exitCode, output } = await attempt(machine, script);
      assert.equal(exitCode, 0, `${script}\n${output}`);
      return output;
    },
  };
}
