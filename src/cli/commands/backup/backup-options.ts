/** Arguments, options and questions that several commands about backups have. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { BackupJob } from "#gen/api/blixard/v1/backup_pb.ts";
import { anyText, option, repeated, textOption } from "../../command.ts";
import { confirm } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";

export const backupArgument = {
  description: "The name of a VM or a volume for its newest backup, or the ID of a backup.",
  complete: "vm",
} as const;

export function targetOption(description: string) {
  return textOption("NAME", description, { complete: { kind: "backup-target" } });
}

/** They choose a backup, together with `backupArgument`. */
export const choiceOptions = {
  target: targetOption("Target that has the backup (default: any of the project)."),
  at: option(
    "TIME",
    "Use the newest backup up to this time, such as 2026-12-24 or '2026-12-24 18:00'. Without Z or an offset, it is local time.",
    endOfTimeMs,
  ),
};

/** Both `backup restore` and `volume fill` have these. */
export const sourceOptions = {
  from: textOption("PROJECT", "Project that has the backups. You must be an operator there too (default: this one).", {
    complete: { kind: "project" },
  }),
  keepSecret: repeated("NAME", "Do not restore this secret, such as the key of a payment service.", anyText, {
    complete: { kind: "secret" },
  }),
};

/**
 * A copy of a secret cannot be taken back, so scripts must agree too. Resolves with false if no secret leaves its project.
 * @throws as `confirm`
 */
export async function confirmSecrets(
  context: CommandContext,
  previews: readonly BackupJob[],
  yes: boolean,
): Promise<boolean> {
  const names = new Set(previews.flatMap(({ restore }) => Object.keys(restore?.secrets ?? {})));
  const { project = "", sourceProject = "" } = previews[0] ?? {};
  if (sourceProject === "" || names.size === 0) return false;
  const warning = `Every operator of project ${project} can then read these secrets of project ${sourceProject}: ${[...names].toSorted().join(", ")}.`;
  await confirm(context, warning, yes);
  return true;
}

export function referenceOf(name: string, { target = "", at }: { target: string | undefined; at: number | undefined }) {
  return { name, target, time: at === undefined ? undefined : timestampFromMs(at) };
}

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(\.\d+)?(Z|[+-]\d\d:\d\d)?)?$/;

/** The last millisecond of the day, minute or second, so that a time from a list finds its backup. */
function endOfTimeMs(text: string): number {
  const [, day = "", minute = "23:59", second = ":59", fraction = ".999", zone = ""] = TIME.exec(text) ?? [];
  const timeMs = Date.parse(`${day}T${minute}${second}${fraction}${zone}`);
  // `Date` takes February 30 for a day in March.
  if (day !== "" && !Number.isNaN(timeMs) && new Date(day).toISOString().startsWith(day)) return timeMs;
  return usageError(
    `"${text}" is not a valid time`,
    "Write it like 2026-12-24, '2026-12-24 18:00' or 2026-12-24T18:00:00Z.",
  );
}
