import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFile } from "../file/read-file.ts";
import type { BuildSettings } from "../file/file-build.ts";
import { type Builder, planBuildArguments } from "./builder-arguments.ts";

function argumentsOf(builder: Builder, build: string, isOtherPlatform = false): readonly string[] {
  const { tables, problems } = parseFile("/shop/shop.toml", `[[image]]\nname = "web"\nbuild = ${build}`, {});
  assert.deepEqual(problems, []);
  const place = { directory: "/shop", tag: "tag", idFile: "/id", inlineFile: "/inline", isOtherPlatform };
  const words = planBuildArguments(builder, tables[0]?.values["build"] as BuildSettings, place);
  return words.filter((word) => !["build", "--tag=tag", "--iidfile=/id"].includes(word));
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

test("Podman keeps health checks and layers, and a Git address stays as it is", () => {
  const address = "https://git.example/shop.git#main:web";
  assert.deepEqual(argumentsOf("podman", `"${address}"`), ["--format=docker", "--layers", address]);
  assert.deepEqual(argumentsOf("docker", '{ dockerfile_inline = "FROM scratch" }'), ["--file=/inline", "/shop"]);
});
