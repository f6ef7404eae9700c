/** A team applies good and bad builds of a stack, and sometimes undoes one. `apply-checker.ts` knows these names. */
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { messagesOf, table } from "../scenarios/apply-steps.ts";
import type { Program } from "../world/programs.ts";
import { type Operation, operation, type Scene } from "./operation.ts";

export type StackPrograms = Partial<Record<"db" | "migrate" | "web" | "worker", Program>>;

/** Every part but the database has the number of its build. Only the rule has it in its name, so it is pruned. */
export function stackFile(build: number, programs: StackPrograms = {}, order: object = { after: "migrate" }): string {
  const { db = "good", migrate = "finishes", web = "good", worker = "good" } = programs;
  const running = (program: Program) => ({ network: "shop", command_line: `program=${program} build=${build}` });
  const member = { ...order, canary: "0s", deadline: "90s" };
  return [
    `${table("group", "web", { ...running(web), ...member, count: 2 })}secrets = { KEY = "key" }\n`,
    table("group", "worker", { ...running(worker), ...member }),
    table("job", "migrate", { ...running(migrate), on_demand: true, after: "db" }),
    table("vm", "db", { network: "shop", command_line: `program=${db}`, restart: "always" }),
    table("service", "web", {
      network: "shop",
      select: "group=web",
      port: 80,
      check: "tcp",
      drain_timeout: `${build}s`,
    }),
    table("rule", `rule-${build}`, { network: "shop" }),
    table("secret", "key", { value: `build=${build}` }),
    table("network", "shop"),
  ].join("");
}

function isBusy({ cluster, random }: Scene, chance: number): boolean {
  return (
    cluster
      .view()
      .applies.values()
      .some(({ value }) => isRunning(value.apply)) && random.chance(chance)
  );
}

export async function createStack({ caller, cluster }: Scene): Promise<void> {
  await caller.call(ApplyService.method.apply, [...messagesOf(stackFile(1))]);
  await cluster.clock.delay(60_000);
}

export const stackOperations: readonly Operation[] = [
  operation(ApplyService.method.apply, 10, (scene) => {
    const { random } = scene;
    // Most applies may run to their end.
    if (isBusy(scene, 0.85)) return undefined;
    const bad = random.pick<StackPrograms>([{ worker: "crashes" }, { web: "fails-check" }, { migrate: "crashes" }]);
    const order = random.pick([{ after: "migrate" }, { before: "migrate" }]);
    return { request: [...messagesOf(stackFile(2 + random.below(500), random.chance(0.5) ? bad : {}, order))] };
  }),
  operation(ApplyService.method.undoApply, 3, (scene) =>
    isBusy(scene, 0.7) ? undefined : { request: { stack: "shop" } },
  ),
];
