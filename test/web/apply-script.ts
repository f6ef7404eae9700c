/** The applies of the shop: one that has gone back, and a good one before it. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Script } from "./scripted-console.ts";

const startMs = Date.now();
const ago = (minutes: number) => timestampFromMs(startMs - minutes * 60_000);
const applied = (id: string, minutes: number) => ({
  id,
  file: "shop.toml",
  projects: ["default"],
  created: { time: ago(minutes), caller: "user ada", trace: { traceId: "7".repeat(32) } },
  endTime: ago(minutes - 2),
});
const changes = ["web", "worker", "worker", "web"].map((name) => ({
  action: "update",
  kind: "group",
  name,
  fields: [{ name: "image" }],
}));
const failed = {
  ...applied("b7c1d20e44", 10),
  state: ApplyState.WENT_BACK,
  failure: { message: "group worker: version 7 ended on worker-v7-a7c1: the program failed" },
  jobRuns: ["run 7 of job migrate succeeded"],
  changeCount: changes.length,
  firstChangeBack: 2,
};

const port = { hostAddress: "0.0.0.0", hostPort: 8080, targetPort: 80, protocol: "tcp" };
const serving = { state: "running", health: "healthy", wantedCount: 2, servingCount: 2 };
const stack = {
  id: "set shop",
  name: "shop",
  origins: [{ host: "laptop", path: "/home/ada/shop/compose.yaml" }],
  updated: { time: ago(10), caller: "user ada" },
  volumes: ["shop-data"],
  services: [
    {
      name: "web",
      kind: "group",
      object: "web",
      status: { ...serving, ports: [port], urls: ["https://shop.example.com/"] },
    },
    {
      ...{ name: "postgres", kind: "vm", object: "db", volumes: [{ source: "data", name: "shop-data" }] },
      status: {
        state: "restarting",
        health: "unhealthy",
        wantedCount: 1,
        message: "the program failed with exit code 1",
      },
    },
    { name: "admin", isSkipped: true, status: { state: "absent" } },
  ],
};

export const applyScript: Script = {
  ListApplies: () => ({
    applies: [failed, { ...applied("a61f90c3d2", 600), state: ApplyState.SUCCEEDED, canBeUndone: true }],
  }),
  ListStacks: () => ({ stacks: [stack] }),
  GetApply: () => ({ apply: failed, changes }),
};
