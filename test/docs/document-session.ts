/**
 * Follows a document step by step in a checkout: writes its files, starts its node and runs its commands. The default
 * ports and directories in the documents are replaced by others.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { buildClient } from "../../scripts/package-client.ts";
import { findCacheDir, toolFolders } from "../../scripts/setup/cache-dir.mjs";
import { unlessAborted } from "#base/waiting.ts";
import { createMachineNetwork, type MachineNetwork } from "#test/cluster/support/machine-network.ts";
import { BACKUP_ROOT } from "#test/support/backup-root.ts";
import { daemonFaultSignal } from "#test/support/daemon-watch.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { freePort } from "#test/support/free-port.ts";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { importSshGuest } from "#test/support/ssh-guest.ts";
import { TestNode } from "#test/support/test-node.ts";

const repositoryDir = resolve(import.meta.dirname, "../..");
/** Only ends scripts that hang. Some boot several guests. */
const SCRIPT_TIMEOUT_MS = 600_000;

export class DocumentSession implements AsyncDisposable {
  readonly receiver: OtlpReceiver;
  readonly #node: TestNode;
  readonly #publishedPort: number;
  readonly #network: MachineNetwork | undefined;
  #started = false;
  #hasCloudImage = false;
  #hasVms = false;

  private constructor(node: TestNode, receiver: OtlpReceiver, publishedPort: number, network?: MachineNetwork) {
    this.#network = network;
    this.#node = node;
    this.receiver = receiver;
    this.#publishedPort = publishedPort;
  }

  /** @param isIsolated the node and the commands run in their own network namespace, which needs root */
  static async open({ isIsolated } = { isIsolated: false }): Promise<DocumentSession> {
    const network = isIsolated ? await createMachineNetwork(1) : undefined;
    const receiver = await startOtlpReceiver({});
    const node = await TestNode.prepare({
      toml: "",
      prefix: network?.prefix(1) ?? [],
      environment: {
        BLIXARD_NODE__BIND: "127.0.0.1:0",
        BLIXARD_OBSERVABILITY__METRICS__HTTP_SERVER__BIND: "127.0.0.1:0",
        ...(isIsolated ? {} : { BLIXARD_OBSERVABILITY__TRACING__OTLP_ENDPOINT: receiver.grpcEndpoint }),
      },
    });
    // A checkout with the files that documents use. The others are links to ours.
    for (const name of ["bin", "node_modules"]) await mkdir(join(node.directory, name));
    for (const name of ["bin/blixard", "guest", "images", "node_modules/.bin", "package.json", "dist"]) {
      await symlink(join(repositoryDir, name), join(node.directory, name));
    }
    return new DocumentSession(node, receiver, isIsolated ? 8080 : await freePort(), network);
  }

  async installClient(): Promise<void> {
    await buildClient(join(this.#node.directory, "node_modules/blixard-client"));
  }

  async write(name: string, text: string): Promise<void> {
    await writeFile(join(this.#node.directory, name), text);
  }

  /** `bin/blixard node run …`: the first time, or again after the daemon was killed. */
  async start(command: string): Promise<void> {
    assert.match(command, /^bin\/blixard node run( --config blixard\.toml)?\n$/);
    if (this.#started) await this.#node.endDaemon("SIGKILL");
    this.#started = true;
    await this.#node.startDaemon();
  }

  /** Starts a node with the demo image, for documents that need one from the beginning. */
  async ensureStarted(): Promise<void> {
    if (this.#started) return;
    await this.start("bin/blixard node run\n");
    await importDemoImage(this.#node);
  }

  /** Deletes the VMs of an earlier document. */
  async removeVms(): Promise<void> {
    if (!this.#hasVms) return;
    this.#hasVms = false;
    const { vms = [] } = await this.#node.json<{ vms?: readonly { readonly name: string }[] }>(["vm", "list"]);
    if (vms.length === 0) return;
    const { exitCode, stderr } = await this.#node.cli([
      "vm",
      "delete",
      ...vms.map(({ name }) => name),
      "--force",
      "--wait",
    ]);
    assert.equal(exitCode, 0, stderr);
  }

  /** Replaces a download: a guest that reads the same data and serves SSH. */
  async importCloudImage(name: string): Promise<void> {
    if (!this.#hasCloudImage) await importSshGuest(this.#node, name);
    this.#hasCloudImage = true;
  }

  /** @throws AssertionError with all output if a command fails */
  async run(script: string): Promise<string> {
    this.#hasVms ||= /vm create|CreateVm|blixard apply/.test(script);
    if (/^kill -9 .*endpoints\.json/m.test(script)) this.#node.watch.expectEnd(/^SIGKILL/);
    // Programs that readers must install are in the cache of the tests.
    const path = [process.env["PATH"], ...toolFolders(findCacheDir(process.env))].join(":");
    // Entering a namespace changes the working directory.
    const [program, ...args] = [...(this.#network?.prefix(1) ?? []), "env", "--chdir", this.#node.directory];
    const child = spawn(program, [...args, "bash", "-euo", "pipefail", "-c", await this.#localise(script)], {
      env: {
        ...process.env,
        PATH: path,
        BLIXARD_DATA_DIR: this.#node.dataDirectory,
        RUN: await this.#node.runDirectory(),
      },
      stdio: ["ignore", "pipe", "pipe"],
    });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    }
    const timer = setTimeout(() => child.kill("SIGKILL"), SCRIPT_TIMEOUT_MS);
    try {
      await unlessAborted(once(child, "close"), daemonFaultSignal());
    } finally {
      clearTimeout(timer);
      child.kill("SIGKILL");
    }
    assert.equal(child.exitCode, 0, `${script}\n${output}`);
    return output;
  }

  async #localise(script: string): Promise<string> {
    const runDirectory = await this.#node.runDirectory();
    const { api, metrics } = await this.#node.endpoints().catch(() => ({ api: undefined, metrics: undefined }));
    return script
      .replaceAll("/run/blixard/36a508e6", runDirectory)
      .replaceAll("/mnt/backups", join(BACKUP_ROOT, basename(this.#node.directory)))
      .replaceAll("/var/lib/blixard", this.#node.dataDirectory)
      .replaceAll(/(?:localhost|127\.0\.0\.1):9090/g, (own) => (metrics === undefined ? own : new URL(metrics).host))
      .replaceAll(/(?:localhost|127\.0\.0\.1):7001/g, (own) => api?.tcp ?? own)
      .replaceAll("8080", String(this.#publishedPort));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#node[Symbol.asyncDispose]();
    await this.receiver[Symbol.asyncDispose]();
    await this.#network?.[Symbol.asyncDispose]();
  }
}
