/** Files in a folder, and commands against the real API with a store in memory. No node runs the VMs. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { runCli } from "#cli/run-cli.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { type ApiFixture, type ApiFixtureOptions, startApi } from "./api-server.ts";
import { FakeCliIo } from "./fake-cli-io.ts";
import { anImage } from "./store-fixtures.ts";
import type { TestNode } from "./test-node.ts";

export type ApplyScene = Awaited<ReturnType<typeof createApplyScene>>;

/** It has the container image `app` without a disk, and `v1` and `v2` with one. */
export async function createApplyScene(context: Pick<TestContext, "after">, options: ApiFixtureOptions = {}) {
  const api = await startApi(context, options);
  if (options.store === undefined) await addImages(api, "default");
  const environment: Record<string, string> = {
    BLIXARD_ENDPOINT: `unix:${api.addresses.unix}`,
    BLIXARD_CACHE_DIR: join(api.directory, "cache"),
  };

  async function run(...argv: readonly string[]) {
    const io = new FakeCliIo({ environment, randomHex: () => crypto.randomUUID().replaceAll("-", "") });
    return { exitCode: await runCli(argv, io), output: io.output, errors: io.errors };
  }

  async function succeed(...argv: readonly string[]): Promise<string> {
    const { exitCode, output, errors } = await run(...argv);
    assert.equal(exitCode, 0, `${output}${errors}`);
    return output;
  }

  /** Returns its path. */
  async function write(name: string, content: string | Uint8Array): Promise<string> {
    const path = join(api.directory, name);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, content);
    return path;
  }

  return {
    ...{ api, environment, run, succeed, write },
    apply: async (text: string, ...more: readonly string[]) =>
      run("apply", "-f", await write("shop.toml", text), ...more),
    diff: async (text: string, ...more: readonly string[]) =>
      run("diff", "-f", await write("shop.toml", text), ...more),
    /** Without those that are being deleted. */
    vmNames: (project = "default"): readonly string[] =>
      api.cache
        .snapshot()
        .vmsByName(project)
        .flatMap(({ intent }) => (intent.desiredState === "deleted" ? [] : [intent.name]))
        .toArray(),
  };
}

export async function addImages({ manifests, cache }: ApiFixture, project: string): Promise<void> {
  const disk = anImage().files.map((file) => ({ ...file, role: "disk" as const, virtualSizeBytes: 2 ** 20 }));
  const images = [
    anImage({ project, name: "app", commandLine: `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}` }),
    ...["1", "2"].map((n) => anImage({ project, name: `v${n}`, digest: `sha256:${n.repeat(64)}`, files: disk })),
  ];
  for (const image of images) await cache.waitForRevision((await manifests.create(image)).revision);
}

/** A `[[vm]]` with the image `app`, unless a line names another. */
export function vmTable(name: string, ...lines: readonly string[]): string {
  const image = lines.some((line) => /^(image|template) /.test(line)) ? [] : ['image = "app"'];
  return `${["[[vm]]", `name = "${name}"`, ...image, ...lines].join("\n")}\n`;
}

/** Equal tables for the VMs NAME-1 to NAME-N. */
export function vmTables(name: string, count: number, ...lines: readonly string[]): string {
  return Array.from({ length: count }, (_, index) => vmTable(`${name}-${index + 1}`, ...lines)).join("");
}

export function groupTable(name: string, ...lines: readonly string[]): string {
  return vmTable(name, ...lines).replace("[[vm]]", "[[group]]");
}

interface ListedVm {
  readonly name: string;
  readonly spec: { readonly image: string };
  readonly pending?: object;
  readonly status: { readonly state: string; readonly startTime: string };
  readonly operations: readonly { readonly time: string }[];
}

/** For a whole node. */
export function applyAt(node: TestNode) {
  const path = join(node.directory, "shop.toml");
  return {
    async apply(text: string, ...options: readonly string[]) {
      await writeFile(path, text);
      return node.cli(["apply", "-f", path, ...options]);
    },
    list: async () => (await node.json<{ vms?: readonly ListedVm[] }>(["vm", "list"])).vms ?? [],
  };
}

export async function storedRecords({ api }: ApplyScene): Promise<readonly string[]> {
  const { entries } = await api.store.range(STORE_PREFIX);
  // The leader trims the history of applies at any time, but a new apply changes their guard.
  const lasting = entries.filter(({ key }) => !/\/(applies|apply-parts)\//.test(key));
  return lasting.map(({ key, modRevision }) => `${key} ${modRevision}`);
}

/** The command fails, and the store stays as it was. Returns its error. */
export async function refused(scene: ApplyScene, text: string, ...options: readonly string[]): Promise<string> {
  const before = await storedRecords(scene);
  const { exitCode, errors } = await scene.apply(text, ...options);
  assert.notEqual(exitCode, 0);
  assert.deepEqual(await storedRecords(scene), before);
  return errors;
}

export async function applied(scene: ApplyScene, text: string, ...options: readonly string[]): Promise<string> {
  return scene.succeed("apply", "-f", await scene.write("shop.toml", text), ...options);
}
