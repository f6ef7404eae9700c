/** Loads the releases and scalings of a group, which the charts of its members mark. */
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { groupTimeline } from "#view/group/release-texts.ts";
import { usePolled } from "./live-data.ts";

/** Charts get new figures this often. */
const INTERVAL_MS = 10_000;

export function useEventsOfOwner({ owner }: Vm): readonly TimelineEntry[] | undefined {
  return usePolled(
    async ({ groups }, call) =>
      owner?.kind === "group" ? groupTimeline(await groups.getGroup({ name: owner.id }, call)) : undefined,
    { key: owner?.id ?? "", intervalMs: INTERVAL_MS },
  ).value;
}
