/** Finds the members of a group, and says what they do. Pure. */
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { isWithinLast } from "#base/clock.ts";
import { standingOf } from "#model/network/serving.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import type { Kind, KindView, ObjectOf } from "../../kind.ts";
import { membersWithServices } from "../network/vm-services.ts";
import { pinVm } from "../../vm-settings.ts";
import { assignedOf, changesBetween, isInProgress, targetOf } from "./versions.ts";
import { describeCrashes } from "#model/vm/crash-loop.ts";

/** New members need a moment, which is not worth a warning. */
const STARTING_MS = 60_000;

export function statusOfGroup(kind: Kind<Group>, group: ObjectOf<Group>, view: KindView, nowMs: number) {
  const selecting = new Set<string>();
  const members = membersWithServices(view, group.metadata.id).flatMap(({ vm, services }) => {
    const { phase, problem } = standingOf(vm, services);
    const { intent, placement, status } = vm;
    const isLeaving = phase === "leaving";
    // Its deletion ends when its node returns, which may be never.
    if (isLeaving && view.node(placement?.nodeId ?? "")?.alive !== true) return [];
    for (const { name } of services) selecting.add(name);
    const { name, owner } = intent;
    return {
      name,
      version: owner?.version ?? 0,
      node: placement?.nodeId ?? "",
      restarts: status.restarts,
      problem,
      isLeaving,
      crashLoop: describeCrashes(vm, nowMs)?.text ?? "",
    };
  });
  const { count, scalings, versions } = assignedOf(group);
  const requests = [scalings[0], ...versions.filter(isInProgress).map(({ created }) => created)];
  const isStarting = requests.some((request) => isWithinLast(STARTING_MS, timeFromMessage(request?.time), nowMs));
  return {
    isShort: !isStarting && members.filter(({ problem }) => problem === "").length < count,
    members: members.toSorted((left, right) => right.version - left.version || (left.name < right.name ? -1 : 1)),
    services: [...selecting].toSorted(),
    unreleased: [...findUnreleased(kind, group, view)],
  };
}

function findUnreleased(kind: Kind<Group>, group: ObjectOf<Group>, view: KindView): readonly string[] {
  const target = targetOf(group);
  try {
    return target === undefined ? [] : changesBetween(target, pinVm(kind, group, view));
  } catch (error) {
    // After an undo, the image of the spec may have been deleted or replaced.
    if (error instanceof BlixardError) return [error.field?.endsWith(".secrets") ? "secrets" : "image"];
    throw error;
  }
}
