/** `blixard backup policy pause` and `resume`. The other commands of policies follow from their kind. */
import { BackupPolicySchema, BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { type Command, defineCommand } from "../../command.ts";
import { changeOptions } from "../../node-options.ts";

export const backupPolicyPause = switchCommand(true, {
  summary: "Pauses a backup policy.",
  description: "It begins no backups and deletes none. Its present jobs continue. This needs the right delete-backups.",
  examples: { "Pause it while its target is repaired": "blixard backup policy pause nightly" },
});

export const backupPolicyResume = switchCommand(false, {
  summary: "Resumes a paused backup policy.",
  description: "If it has missed runs, it backs up its VMs once now.",
  examples: { "Resume it": "blixard backup policy resume nightly" },
});

function switchCommand(
  paused: boolean,
  help: { summary: string; description: string; examples: Record<string, string> },
): Command {
  return defineCommand({
    ...help,
    arguments: { name: { description: "Name or ID of the backup policy.", complete: { kind: backupPolicyKind.name } } },
    options: changeOptions,
    async run({ node, printer }, { name }, { operationId = "" }) {
      const request = { name, operationId, spec: { paused }, resetFields: paused ? [] : ["paused"] };
      const policy = await node.client(BackupPolicyService).updateBackupPolicy(request);
      const outcome = `backup policy ${policy.metadata?.name} is ${paused ? "paused" : "resumed"}`;
      await printer.outcome(BackupPolicySchema, policy, outcome);
    },
  });
}
