import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFile } from "../file/read-file.ts";
import type { BuildSettings } from "../file/file-build.ts";
import { type Builder, planBuildArguments, recognizeBuilder } from "./builder-arguments.ts";

function argumentsOf(builder: Builder, build: string, isOtherPlatform = false): readonly string[] {
  const { tables, problems } = parseFile("/shop/shop.toml", `[[image]]\nname = "web"\nbuild = ${build}`, {});
  assert.deepEqual(problems, []);
  const place = { directory: "/shop", tags: ["tag"], inlineFile: "/inline", isOtherPlatform };
  const words = planBuildArguments(recognizeBuilder(builder, ""), tables[0]?.values["build"] as BuildSettings, place);
  return words.filter((word) => !["build", "--tag=tag"].includes(word));
}

test("each setting is one word, and paths begin at the file or, for the Dockerfile, at the context", () => {
  const build = `{ context = "web", dockerfile = "ci/Dockerfile", target = "prod", args = { A = "x y; --rm" },
    contexts = { base = "docker-image://alpine", lib = "../lib" }, secrets = { npm = ".npmrc" },
    secret_variables = { key = "KEY" }, ssh = "default", no_cache = true, pull = true }`;
  assert.deepEqual(argumentsOf("docker", build, true), [
    ...["--file=/shop/web/ci/Dockerfile", "--target=prod", "--platform=linux/amd64", "--build-arg=A=x y; --rm"],
    ...["--build-context=base=docker-image://alpine", "--build-context=lib=/lib", "--secret=id=npm,src=/shop/.npmrc"],
    ...["--secret=id=key,env=KEY", "--ssh=default", "--no-cache", "--pull", "/shop/web"],
  ]);
});

test("Podman keeps layers, and a Git address stays as it is", () => {
  const address = "https://git.example/shop.git#main:web";
  assert.deepEqual(argumentsOf("podman", `"${address}"`), ["--layers", address]);
  assert.deepEqual(argumentsOf("docker", '{ dockerfile_inline = "FROM scratch" }'), ["--file=/inline", "/shop"]);
});

test("Docker's short form for GitHub is a Git address for every builder", () => {
  for (const [context, address] of [
    ["github.com/acme/shop", "https://github.com/acme/shop.git"],
    ["github.com/acme/shop.js.git#v1:web", "https://github.com/acme/shop.js.git#v1:web"],
    ["./github.com/acme/shop", "/shop/github.com/acme/shop"],
  ])
    assert.equal(argumentsOf("podman", `"${context}"`).at(-1), address);
});
