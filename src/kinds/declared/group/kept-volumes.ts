/** Keeps the volume of a group for its next member, because it is free for a moment in each release. Pure. */
import { BlixardError } from "#base/errors.ts";
import { projectOption } from "#model/project.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import type { KindView, PinnedVm } from "../../kind.ts";
import { groupKind } from "./group.ts";
import { assignedOf, goodOf, targetOf } from "./versions.ts";

export function namesVolume(settings: Pick<PinnedVm, "vm"> | undefined, name: string): boolean {
  return settings?.vm?.volumes.some((text) => splitVolume(text).name === name) === true;
}

/**
 * The run of a job and a restore only borrow the volume. Among groups that want it, one that has served with it comes first.
 * @throws BlixardError OBJECT_IN_USE
 */
export function refuseVolumesOfGroups(view: KindView, before: VmIntent | undefined, next: VmIntent): void {
  const { project, owner } = next;
  if (next.restoreJobId !== undefined || (owner !== undefined && owner.kind !== groupKind.name)) return;
  for (const { name } of next.spec.volumes.map(splitVolume)) {
    if (before?.spec.volumes.some((text) => splitVolume(text).name === name)) continue;
    const waiting = view
      .objects(groupKind, { project })
      .filter((group) => assignedOf(group).count > 0 && namesVolume(targetOf(group), name))
      .filter((group) => owner === undefined || namesVolume(goodOf(group), name))
      .toArray();
    const keeper = waiting[0]?.metadata.name;
    if (keeper === undefined || waiting.some(({ metadata }) => metadata.id === owner?.id)) continue;
    throw new BlixardError("OBJECT_IN_USE", `volume ${name} belongs to group ${keeper}`, {
      field: "spec.volumes",
      hint: `To use it elsewhere, first run \`blixard group scale ${keeper} 0${projectOption(project)}\`.`,
    });
  }
}
