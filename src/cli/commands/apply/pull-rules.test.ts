import assert from "node:assert/strict";
import { test } from "node:test";
import type { PullPolicy } from "../../file/file-build.ts";
import { chooseSource, type LocalImage, type PullQuestion, type RegistryAnswer } from "./pull-rules.ts";

interface Situation extends Partial<Pick<PullQuestion, "canBuild" | "reference" | "stored">> {
  /** The test fails if one of these two is missing, but is asked for. */
  readonly local?: LocalImage;
  readonly registry?: RegistryAnswer;
}

function choose(policy: PullPolicy, { local, registry, ...facts }: Situation): Promise<string> {
  return chooseSource({
    policy,
    canBuild: false,
    reference: "1",
    stored: "elsewhere",
    ...facts,
    findLocal: async () => local ?? assert.fail("the builder is asked"),
    askRegistry: async () => registry ?? assert.fail("the registry is asked"),
  });
}

test("with never and build, no registry is asked", async () => {
  for (const policy of ["never", "build"] as const) {
    assert.equal(await choose(policy, { stored: "this tag" }), "local");
    assert.equal(await choose(policy, { stored: "this tag", canBuild: true }), "build");
  }
});

test("an image of this machine counts, unless it is only a copy of the registry's", async () => {
  assert.equal(await choose("newer", { local: "own", stored: "this tag" }), "local");
  assert.equal(await choose("newer", { local: "own", canBuild: true }), "build");
  assert.equal(await choose("newer", { local: "unknown" }), "local");
  assert.equal(await choose("newer", { local: "copy", registry: "found" }), "registry");
  assert.equal(await choose("newer", { local: "copy", registry: "absent" }), "local");
  assert.equal(await choose("newer", { local: "none" }), "registry");
  assert.equal(await choose("newer", { reference: "sha256:1" }), "registry");
  assert.equal(await choose("always", {}), "registry");
});

test("an image with a build is pulled first, but one that was built under its name is built again", async () => {
  const fresh = { canBuild: true, local: "none" } as const;
  assert.equal(await choose("newer", { ...fresh, registry: "found" }), "registry");
  assert.equal(await choose("newer", { ...fresh, registry: "absent", stored: "this repository" }), "build");
  assert.equal(await choose("newer", { ...fresh, registry: "failed" }), "build");
  assert.equal(await choose("newer", { canBuild: true, stored: "builder" }), "build");
  assert.equal(await choose("always", { canBuild: true, stored: "builder", registry: "found" }), "registry");
});

test("a registry that fails is not replaced for an image that was pulled from it", async () => {
  for (const stored of ["this tag", "this repository"] as const) {
    assert.equal(await choose("newer", { stored, local: "unknown", registry: "failed" }), "registry");
    assert.equal(await choose("always", { stored, canBuild: true, registry: "failed" }), "registry");
  }
});

test("with missing, a tag that the cluster has is not looked up, except latest", async () => {
  assert.equal(await choose("missing", { stored: "this tag" }), "cluster");
  assert.equal(await choose("missing", { stored: "this tag", reference: "latest", local: "none" }), "registry");
  assert.equal(await choose("missing", { stored: "this repository", local: "none" }), "registry");
});
