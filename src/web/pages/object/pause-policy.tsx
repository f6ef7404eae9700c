/** The button that pauses or resumes a backup policy. */
import { create } from "@bufbuild/protobuf";
import { type BackupPolicy, BackupPolicySpecSchema } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { commandInProject } from "../data/address.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";

export function PausePolicy({ policy: { metadata, spec } }: { readonly policy: ObjectOf<BackupPolicy> }) {
  const changes = useChanges();
  const paused = !spec.paused;
  const answer = paused ? "Pause" : "Resume";
  const update = {
    name: metadata.id,
    spec: create(BackupPolicySpecSchema, { paused }),
    resetFields: paused ? [] : ["paused"],
  };
  const change: Change = {
    method: backupPolicyKind.methods.update,
    title: `${answer} the backup policy ${metadata.name}?`,
    consequence: paused ? "It begins no backups and deletes none until you resume it." : undefined,
    command: () => commandInProject("backup", "policy", answer.toLowerCase(), metadata.name),
    answer,
    async run({ objects }, { operationId }) {
      await objects(backupPolicyKind).update({ ...update, operationId }, {});
      return { text: `The backup policy ${metadata.name} is ${paused ? "paused" : "resumed"}.` };
    },
  };
  return (
    <>
      <ChangeButton changes={changes} change={change} />
      {changes.dialog}
    </>
  );
}
