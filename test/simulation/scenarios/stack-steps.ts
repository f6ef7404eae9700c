/** Applies a Compose file whose services are a VM with two programs, a group and a job. */
import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { messagesOf } from "#cli/commands/apply/send-files.ts";
import { convertCompose } from "#cli/compose/convert.ts";
import { describeServices } from "#cli/compose/describe-services.ts";
import { loadProject } from "#cli/compose/read/load-project.ts";
import { Report } from "#cli/compose/read/value.ts";
import { selectServices } from "#cli/compose/select-services.ts";
import { ApplyHeaderSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { StackNameSource } from "#gen/api/blixard/v1/stack_pb.ts";
import { importRequests } from "../workload/object-operations.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn } from "./apply-steps.ts";
import type { Scene } from "./scene.ts";

export const SHOP = `name: shop
x-blixard: { memory: 256MiB, copies: 1 }
services:
  nginx: { image: app, volumes: [media:/media] }
  my_web: { image: app, volumes: [media:/srv] }
  worker: { image: app, depends_on: [nginx], x-blixard: { canary: 0s } }
  report: { image: app, x-blixard: { schedule: "0 3 * * *" } }
volumes: { media: { x-blixard: { size: 64MiB } } }
`;

export async function startShop(scene: Scene) {
  runPrograms(scene.cluster);
  const [image = {}] = importRequests("app", "default");
  Object.assign(image.message?.value ?? {}, { name: "shop-app" });
  await scene.client(ImageService).importImage(ReadableStream.from([image]));
  const { applies, ended } = filesIn(scene);

  async function up(text: string, only?: readonly string[]) {
    const request = {
      files: [{ path: "/nowhere/compose.yaml", text }],
      environment: {},
      envFiles: [],
      profiles: [],
    } as const;
    const conversion = convertCompose(request, { isPrinted: false, reachesLan: true });
    const tables = conversion.file.tables.filter(({ format }) => format.kind !== "image");
    const project = loadProject(request, new Report());
    const selected = selectServices({ ...conversion, tables }, describeServices(project), {
      services: only ?? project.activeServices,
    });
    const compose = { name: "shop", nameSource: StackNameSource.FILE };
    const header = create(ApplyHeaderSchema, {
      name: "compose.yaml",
      set: "shop",
      compose,
      restart: true,
      prune: only !== undefined,
    });
    const { plan, apply } = await applies.apply(messagesOf(selected, header));
    assert.deepEqual(plan?.problems, []);
    return ended(apply);
  }

  async function states(): Promise<readonly string[]> {
    const [stack] = (await applies.listStacks({ name: "shop" })).stacks;
    return (
      stack?.services.map(({ name, kind, status }) => `${name} ${kind} ${status?.state} ${status?.health}`.trim()) ?? []
    );
  }

  assert.equal((await up(SHOP)).result, "succeeded");
  async function down(...services: string[]) {
    const header = create(ApplyHeaderSchema, {
      stackId: "set shop",
      prune: true,
      pruneAll: true,
      keepData: true,
      services,
    });
    return ended((await applies.apply(messagesOf({ tables: [] }, header))).apply);
  }

  return { up, down, states };
}
