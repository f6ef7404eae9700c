/** A VM with a container image, as a user of the command sees it. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { imageTools } from "./image-files.ts";
import { archiveOfLayers, tarOf } from "./layer-image.ts";
import type { TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

interface VmStatus {
  readonly state: string;
  readonly warnings?: readonly string[];
  readonly publishedPorts?: readonly { readonly hostPort: number }[];
  readonly lastExit?: { readonly cause: string; readonly exitCode?: number; readonly signal?: string };
}

type Node = Pick<TestNode, "cli" | "json">;

export class ContainerVm {
  readonly #node: Node;
  readonly #name: string;

  constructor(node: Node, name: string) {
    this.#node = node;
    this.#name = name;
  }

  /** Runs the script in the image `app` of `container-image.ts`, and waits until it is ready. */
  static async create(node: Node, name: string, options: readonly string[], script: string): Promise<ContainerVm> {
    const vm = new ContainerVm(node, name);
    const words = ["vm", "create", name, "--image", "app", "--memory", "128MiB", ...options, "--wait"];
    const { exitCode, stderr } = await node.cli([...words, "--", "-c", script]);
    if (exitCode !== 0) assert.fail(`${stderr}\n${await vm.output()}`);
    return vm;
  }

  async shell(script: string, ...options: readonly string[]): Promise<string> {
    const result = await this.#node.cli(["vm", "exec", this.#name, ...options, "--", "sh", "-c", script]);
    assert.equal(result.exitCode, 0, result.stderr + result.stdout);
    return result.stdout;
  }

  async output(): Promise<string> {
    return (await this.#node.cli(["vm", "logs", this.#name])).stdout;
  }

  async awaitOutput(pattern: RegExp): Promise<void> {
    let output = "";
    await waitFor(`${pattern} in the log`, async () => pattern.test((output = await this.output()))).catch(
      (cause: unknown) => {
        throw new Error(`the log ends with:\n${output.slice(-4000)}`, { cause });
      },
    );
  }

  async status(): Promise<VmStatus> {
    return (await this.#node.json<{ vm: { status: VmStatus } }>(["vm", "get", this.#name])).vm.status;
  }

  async stop(): Promise<VmStatus["lastExit"]> {
    await this.#node.json(["vm", "stop", this.#name, "--wait"]);
    return (await this.status()).lastExit;
  }
}

/** Imports an image with only a shell, the file `/version` and the declared volume `/state`. It runs the script as root. */
export async function importShellImage(
  node: Node & Pick<TestNode, "directory">,
  name: string,
  { version, script, isStateless }: { readonly version: string; readonly script: string; readonly isStateless?: true },
): Promise<void> {
  const shell = await readFile(findTool("busybox", imageTools.tools));
  const layer = tarOf([
    { name: "bin/sh", content: shell, mode: 0o755 },
    { name: "version", content: `${version}\n` },
  ]);
  const config = { Cmd: ["/bin/sh", "-c", script], ...(!isStateless && { Volumes: { "/state": {} } }) };
  const archive = join(node.directory, `${name}.tar`);
  await writeFile(archive, archiveOfLayers([layer], { fields: { config } }));
  await node.json(["image", "import", name, archive]);
}
