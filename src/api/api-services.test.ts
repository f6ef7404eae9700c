import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import { apiServices } from "./api-services.ts";

test("every service of the proto files is in the list that servers, agents and the fuzzer use", async () => {
  const files = globSync(join(import.meta.dirname, "../gen/api/**/*_pb.ts"));
  const modules = await Promise.all(files.map((file) => import(file) as Promise<Readonly<Record<string, unknown>>>));
  const isService = (value: unknown): value is DescService =>
    typeof value === "object" && value !== null && "kind" in value && value.kind === "service";
  const defined = modules.flatMap((module) => Object.values(module)).filter(isService);
  assert.deepEqual(
    apiServices.map(({ descriptor }) => descriptor.typeName).toSorted(),
    defined.map(({ typeName }) => typeName).toSorted(),
  );
});
