/** docs/reference/api.md is written by hand. Its table must list every call of the API. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";

const document = readFileSync(resolve(import.meta.dirname, "../../docs/reference/api.md"), "utf8");

const services = [
  VmService,
  GuestService,
  LogService,
  UsageService,
  ImageService,
  TemplateService,
  ...allKinds.map((kind) => kind.service),
  NodeService,
  ClusterService,
  AccessService,
  ExplainService,
  ProblemService,
  TrashService,
  TelemetryService,
  Health,
];

for (const service of services) {
  test(`the reference lists every call of ${service.typeName}, and which are streams`, () => {
    const row = document.split("\n").find((line) => line.startsWith(`| \`${service.typeName}\` |`));
    assert.equal(row, `| \`${service.typeName}\` | ${callsOf(service)} |`);
  });
}

function callsOf(service: DescService): string {
  return service.methods.map(({ name, methodKind }) => `\`${name}\`${methodKind === "unary" ? "" : "°"}`).join(" ");
}
