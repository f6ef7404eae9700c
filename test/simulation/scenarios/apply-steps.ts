/** Applies files in a scene, with the calls that `blixard apply --prune --restart` makes. */
import assert from "node:assert/strict";
import { type ApplyHeader, type ApplyPlan, ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { parseFile } from "#cli/file/read-file.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import type { Scene } from "./scene.ts";

type Flags = Partial<Pick<ApplyHeader, "restart" | "deferPruning" | "replaceRootDisk">>;

export function table(kind: string, name: string, values: Readonly<Record<string, unknown>> = {}): string {
  const given = Object.entries({ name, ...(["vm", "group", "job"].includes(kind) && { image: "small" }), ...values });
  return `[[${kind}]]\n${given.map(([key, value]) => (value === undefined ? "" : `${key} = ${JSON.stringify(value)}\n`)).join("")}`;
}

export function subjectsOf(changes: ApplyPlan["changes"]): string[] {
  return changes.map(({ action, kind, name }) => `${action} ${kind} ${name}`);
}

export function filesIn(scene: Scene) {
  async function call(
    method: "diff" | "apply",
    text: string,
    flags: Flags = {},
    signal?: AbortSignal,
  ): Promise<ApplyPlan> {
    const { tables, problems } = parseFile("shop.toml", text, {});
    assert.deepEqual(problems, []);
    const header = {
      name: "shop.toml",
      set: "shop",
      prune: true,
      restart: true,
      deleteDisks: true,
      swapVolumes: true,
      ...flags,
    };
    const items = tables.map(({ declaration }) => declaration);
    const messages = [
      { message: { case: "header", value: header } },
      { message: { case: "declarations", value: { items } } },
    ] as const;
    const { plan } = await scene.client(ApplyService)[method](ReadableStream.from(messages), signal && { signal });
    return plan ?? assert.fail("there is a plan");
  }

  /** Resolves with the changes in their order. */
  async function apply(text: string, { deferPruning = true } = {}): Promise<readonly string[]> {
    const done: string[] = [];
    async function repeat(flags: Flags): Promise<ApplyPlan> {
      for (let round = 0; ; round++) {
        const plan = await call("apply", text, flags);
        assert.deepEqual(
          plan.problems.map(({ message }) => message),
          [],
        );
        done.push(...subjectsOf(plan.changes.filter((change) => change.done)));
        if (plan.waits.length === 0) return plan;
        assert.ok(round < 200, `it still waits for ${plan.waits.join()}`);
        await scene.pass(300);
      }
    }
    const { unsettledVms, versions } = await repeat({ deferPruning });
    const isSettled = () =>
      scene.cluster
        .view()
        .vms()
        .every((vm) => {
          const { state, observedGeneration } = vm.status;
          const isReached = state === vm.intent.desiredState && observedGeneration >= vm.intent.generation;
          return isReached && vm.intent.release?.state !== "proving" && (state !== "running" || areVolumesSettled(vm));
        });
    for (const { id, pending } of unsettledVms) {
      const isWanted = scene.cluster.view().vm(id)?.intent.desiredState === "running";
      if (pending === undefined || !isWanted) continue;
      if (pending.needsStop) await scene.change("stop", id);
      await scene.vms[pending.needsStop ? "startVm" : "restartVm"]({ vm: id });
    }
    for (const { project, group, number } of versions) {
      const read = () => scene.cluster.view().object(groupKind, project, group);
      await scene.until("the release", () => read()?.assigned?.goodVersion === number, { stepMs: 1000 });
    }
    // The second call deletes what the pruned VMs have used.
    for (let left = 2; left > 0; left--) {
      await scene.until("the VMs", isSettled, { stepMs: 1000, limitMs: 60_000 });
      await repeat({});
    }
    return done;
  }

  return { call, apply };
}
