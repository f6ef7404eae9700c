/** An apply that goes back would bring back what the audit deletes. So all of them end first. */
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { isRunning, needsLeader } from "#kinds/apply-state.ts";
import { ask, PROJECTS, type Scene } from "../workload/operation.ts";
import { waitUntil } from "./settle.ts";

/** @param mustEndAlone no fault has damaged their parts, so they need no help. Others may wait for a long time */
export async function endApplies(scene: Scene, mustEndAlone: boolean): Promise<void> {
  const { cluster } = scene;
  const all = () => Array.from(cluster.view().applies.values(), ({ value }) => value);
  if (mustEndAlone && !(await waitUntil(scene, () => !all().some(({ apply }) => isRunning(apply))))) {
    const { id = "", progress = "" } = all().find(({ apply }) => isRunning(apply))?.apply ?? {};
    cluster.history.violate(`apply ${id} does not end: ${progress}`, id);
  }
  // A later apply of the same set replaces them.
  for (let attempt = 0; attempt < 3; attempt++) {
    for (const project of PROJECTS) {
      const active = all().find(({ apply }) => needsLeader(apply) && apply.projects.includes(project));
      if (active === undefined) continue;
      const set = active.appliedFrom.replace("set ", "");
      const secret = { case: "object", value: { kind: "secret", spec: { value: `end ${attempt}` } } } as const;
      await ask(scene, ApplyService.method.apply, [
        { project, message: { case: "header", value: { name: "end.toml", set, keepFailed: true } } },
        { project, message: { case: "declarations", value: { items: [{ name: "end", content: secret }] } } },
      ]);
    }
  }
}
