import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import { parseContainerConfig } from "#model/image/oci-image.ts";
import { tarOf } from "#test/support/layer-image.ts";
import { assertWrongTypesRefused } from "#test/support/wrong-types.ts";
import { createByteReader } from "./byte-reader.ts";
import { readContainerArchive } from "./container-archive.ts";
import { imageConfigOf } from "#model/image/image-config.ts";

const sumOf = (content: string): string => hash("sha256", content);
const pathOf = (content: string): string => `blobs/sha256/${sumOf(content)}`;
const descriptorOf = (content: string) => ({ mediaType: "", digest: `sha256:${sumOf(content)}`, size: content.length });
const manifestOf = (config: string) => ({ config: descriptorOf(config), layers: [descriptorOf("layer")] });
const dockerEntryOf = (config: string, RepoTags: readonly string[] | null) => ({
  Config: pathOf(config),
  RepoTags,
  Layers: [pathOf("layer")],
});

/** As Docker 25 and later write it. */
function indexEntryOf(config: string, name: string): object {
  return {
    ...descriptorOf(JSON.stringify(manifestOf(config))),
    platform: { os: "linux", architecture: "amd64", variant: "" },
    annotations: { "io.containerd.image.name": name, "org.opencontainers.image.ref.name": name.split(":")[1] },
  };
}

/** The archive also has a layer, the configs "web" and "db", and their manifests. */
async function read(files: Readonly<Record<string, string | object>>, name?: string) {
  const blobs = ["layer", ...["web", "db"].flatMap((config) => [config, JSON.stringify(manifestOf(config))])];
  const archive = tarOf([
    ...blobs.map((content) => ({ name: pathOf(content), content })),
    ...Object.entries(files).map(([path, value]) => ({
      name: path,
      content: typeof value === "string" ? value : JSON.stringify(value),
    })),
  ]);
  const source = createByteReader(Readable.from([archive]), new AbortController().signal);
  const { config, layers } = await readContainerArchive<{ readonly bytes: Buffer; readonly sizeBytes: number }>(
    source,
    {
      keep: async ({ content, unpackedBytes }) => ({
        bytes: Buffer.concat(await Array.fromAsync(content)),
        sizeBytes: unpackedBytes,
      }),
      read: async ({ bytes }) => bytes,
    },
    name,
  );
  return { config: sumOf(String(config)), layers: layers.map((file) => file && sumOf(String(file.bytes))) };
}

test("an archive of Docker 25 is imported, although its index has no images", async () => {
  for (const manifests of [null, []]) {
    const files = { "index.json": { schemaVersion: 2, manifests }, "manifest.json": [dockerEntryOf("web", null)] };
    assert.deepEqual(await read(files), { config: sumOf("web"), layers: [sumOf("layer")] });
  }
});

test("an archive of Docker 25.0.0 is imported, although its index has the layers in another order, or none", async () => {
  const Layers = [pathOf("layer"), pathOf("db")];
  for (const layers of [null, [], [descriptorOf("db"), descriptorOf("layer")]]) {
    const manifest = JSON.stringify({ config: descriptorOf("web"), layers });
    const image = await read({
      "index.json": { manifests: [descriptorOf(manifest)] },
      [pathOf(manifest)]: manifest,
      "manifest.json": [{ ...dockerEntryOf("web", null), Layers }],
    });
    assert.deepEqual(image.layers, [sumOf("layer"), sumOf("db")]);
  }
});

test("an image that does not name its platform, or names it as the kernel does, is imported", async () => {
  for (const platform of [{}, { os: "", architecture: "" }, { os: "linux", architecture: "x86_64" }]) {
    const manifests = [{ ...indexEntryOf("web", "web:v1"), platform }];
    assert.equal((await read({ "index.json": { manifests } })).config, sumOf("web"));
    parseContainerConfig(JSON.stringify(platform), 0);
  }
});

test("an archive with several images is refused with their names, and each name chooses one", async () => {
  const named = [indexEntryOf("web", "docker.io/library/web:latest"), indexEntryOf("db", "ghcr.io/team/db:latest")];
  const unnamed = ["web", "db"].map((config) => descriptorOf(JSON.stringify(manifestOf(config))));
  const listed = [dockerEntryOf("web", ["web:latest"]), dockerEntryOf("db", null)];
  for (const files of [
    { "index.json": { manifests: named } },
    { "index.json": { manifests: unnamed } },
    { "manifest.json": listed },
    { "index.json": { manifests: unnamed.slice(1) }, "manifest.json": listed },
  ]) {
    const refusal = await read(files).then(() => "", String);
    const names = /has several images: (.*)/.exec(refusal)?.[1]?.split(", ") ?? [];
    const chosen = await Promise.all(names.map(async (name) => (await read(files, name)).config));
    assert.deepEqual(chosen, [sumOf("web"), sumOf("db")], refusal);
    await assert.rejects(read(files, "other"), { code: "IMAGE_INVALID", message: /has no image "other"/ });
  }
  assert.equal((await read({ "index.json": { manifests: named } }, "web")).config, sumOf("web"));
});

test("a value of the wrong type is refused with the names of its file and its field", async () => {
  await assert.rejects(read({ "index.json": { manifests: [{ ...descriptorOf(""), size: "1" }] } }), {
    code: "IMAGE_INVALID",
    message: /index\.json: "manifests\[0\]\.size" is not a number/,
  });
});

test("no value of any type in the documents of an archive causes an internal error", async () => {
  const index = { manifests: [indexEntryOf("web", "web:v1")] };
  await assertWrongTypesRefused(index, "IMAGE_INVALID", (json) => read({ "index.json": json }));
  await assertWrongTypesRefused([dockerEntryOf("web", ["web:v1"])], "IMAGE_INVALID", (json) =>
    read({ "manifest.json": json }),
  );
  await assertWrongTypesRefused(manifestOf("web"), "IMAGE_INVALID", (json) =>
    read({ "index.json": { manifests: [descriptorOf(json)] }, [pathOf(json)]: json }),
  );
  const config = { Entrypoint: ["sh"], Cmd: ["-c"], Env: ["A=1"], Volumes: { "/data": {} }, StopSignal: "SIGQUIT" };
  await assertWrongTypesRefused({ os: "linux", architecture: "amd64", config }, "IMAGE_INVALID", (json) => {
    imageConfigOf(parseContainerConfig(json, 0).config);
  });
});
