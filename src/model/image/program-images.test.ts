import assert from "node:assert/strict";
import { test } from "node:test";
import { anImage } from "#test/support/store-fixtures.ts";
import { DEFAULT_PROJECT, qualifiedName } from "../project.ts";
import { parseVmSpec } from "../vm/vm-spec.ts";
import { CONTAINER_WORKLOAD, type ImageManifest, versionKey, WITH_PROGRAMS } from "./image.ts";
import { pinPrograms } from "./program-images.ts";

const commandLine = `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}`;
const versionOf = (digit: string): ImageManifest =>
  anImage({ name: "jobs", commandLine, digest: `sha256:${digit.repeat(64)}` });
const [first, second] = [versionOf("1"), versionOf("2")];
const disk = anImage({ name: "debian" });
const view = {
  images: new Map([second, disk].map((value) => [qualifiedName(value), { value }])),
  earlierImages: new Map([[versionKey(qualifiedName(first), first.digest), { value: first }]]),
};

function pin(program: object): string | undefined {
  const spec = parseVmSpec({ image: "shop", programs: [{ name: "worker", ...program }] });
  return pinPrograms(view, DEFAULT_PROJECT, spec).programs[0]?.imageDigest;
}

test("a program gets the newest version of its image, and then keeps it", () => {
  assert.equal(pin({}), "");
  assert.equal(pin({ image: "jobs" }), second.digest);
  assert.equal(pin({ image: "jobs", imageDigest: first.digest }), first.digest);
});

test("a program needs a container image that exists", () => {
  assert.throws(() => pin({ image: "other" }), { code: "IMAGE_NOT_FOUND", field: "spec.programs[0].image" });
  assert.throws(() => pin({ image: "debian" }), { message: /program worker cannot run from "debian"/ });
});
