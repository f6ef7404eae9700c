/** The buttons that change a group or its release. */
import { type Group, GroupService, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { scalesItself } from "#kinds/declared/group/group-spec.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import { releasePath } from "#view/paths.ts";
import { commandInProject } from "../data/address.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import type { Result } from "../parts/results.tsx";

export function GroupActions({ group }: { readonly group: ObjectOf<Group> }) {
  const [newest] = assignedOf(group).versions;
  const others = newest !== undefined && isInProgress(newest) ? changesOfVersion(group, newest) : [restarting(group)];
  return <Buttons of={[scaling(group), ...others]} />;
}

export function ReleaseActions({
  group,
  version,
}: {
  readonly group: ObjectOf<Group>;
  readonly version: GroupVersion;
}) {
  return <Buttons of={changesOfVersion(group, version)} />;
}

function Buttons({ of: all }: { readonly of: readonly Change[] }) {
  const changes = useChanges();
  return (
    <>
      {all.map((change) => (
        <ChangeButton key={change.answer} changes={changes} change={change} />
      ))}
      {changes.dialog}
    </>
  );
}

function newestRelease(group: Group): Result["link"] {
  const [newest] = assignedOf(group).versions;
  return newest && [`Show version ${newest.number}`, releasePath(group.metadata?.name ?? "", newest.number)];
}

function scaling(group: ObjectOf<Group>): Change {
  const { metadata, spec } = group;
  const then = scalesItself(spec)
    ? "It goes on to scale itself from the new one."
    : "An apply sets the count of its file again.";
  return {
    method: GroupService.method.scaleGroup,
    title: `Scale ${metadata.name}?`,
    consequence: `Its count is ${assignedOf(group).count}. ${then}`,
    nameLabel: "Members",
    placeholder: "N",
    range: { min: spec.min, max: spec.max || MAXIMUM_COUNT },
    command: (count) => commandInProject("group", "scale", metadata.name, count),
    answer: "Scale",
    async run({ groups }, { operationId, name: count }) {
      await groups.scaleGroup({ name: metadata.id, count: Number(count), operationId });
      return { text: `The count of ${metadata.name} is now ${count}.` };
    },
  };
}

function restarting({ metadata }: ObjectOf<Group>): Change {
  return {
    method: GroupService.method.restartGroup,
    title: `Restart ${metadata.name}?`,
    consequence: "A release replaces all members with new ones that have the same settings.",
    command: () => commandInProject("group", "restart", metadata.name),
    answer: "Restart",
    async run({ groups }, { operationId }) {
      const changed = await groups.restartGroup({ name: metadata.id, operationId });
      return { text: `A release replaces the members of ${metadata.name}.`, link: newestRelease(changed) };
    },
  };
}

/** The requests have the generation, because a colleague may start another release while the question is open. */
function changesOfVersion(group: ObjectOf<Group>, version: GroupVersion): readonly Change[] {
  const { id, name, generation } = group.metadata;
  const { goodVersion } = assignedOf(group);
  const { number, release } = version;
  const returning = (toVersion: number, answer: string): Change => ({
    method: GroupService.method.undoGroup,
    title: `Return ${name} to version ${toVersion}?`,
    consequence:
      "Members of other versions are replaced. The group keeps its settings, so correct them before the next apply.",
    command: () => commandInProject("group", "undo", name, "--to", String(toVersion)),
    answer,
    async run({ groups }, { operationId }) {
      const changed = await groups.undoGroup({ name: id, toVersion, generation, operationId });
      return { text: `${name} returns to version ${toVersion}.`, link: newestRelease(changed) };
    },
  });
  const promoting: Change = {
    method: GroupService.method.promoteGroup,
    title: `Promote version ${number} of ${name}?`,
    consequence: "The comparison with the old members ends now, and all of them are replaced.",
    command: () => commandInProject("group", "promote", name),
    answer: "Promote",
    async run({ groups }, { operationId }) {
      const changed = await groups.promoteGroup({ name: id, generation, operationId });
      return { text: `Version ${number} of ${name} is promoted.`, link: newestRelease(changed) };
    },
  };
  if (goodVersion === 0 || number === goodVersion) return [];
  if (release?.state === ReleaseState.SUCCEEDED) return [returning(number, "Return to this version")];
  if (!isInProgress(version)) return [];
  const isCompared = release?.state === ReleaseState.CANARY && release.promoted === undefined;
  return [...(isCompared ? [promoting] : []), returning(goodVersion, "Undo")];
}
