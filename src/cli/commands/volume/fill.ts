/**
 * `blixard volume fill`. The leader does the work, so the command can end at any time.
 *
 *   choose the backups ─► ask ─► store the job ─► watch
 */
import { type BackupFill, type BackupJob, BackupJobSchema, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { titleOfObject } from "#kinds/object-errors.ts";
import { minuteText } from "#wire/common-codec.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand, type OptionValues } from "../../command.ts";
import { confirm, deletionOptions } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { startLimit, waitForAnswer, waitOptions } from "../../wait.ts";
import { choiceOptions, confirmSecrets, referenceOf, sourceOptions } from "../backup/backup-options.ts";
import { followJob } from "../backup/jobs.ts";

const fillOptions = {
  ...sourceOptions,
  ...choiceOptions,
  yes: deletionOptions.yes,
  timeout: waitOptions.timeout,
  ...nodeOptions,
};
type FillOptions = OptionValues<typeof fillOptions>;

/** Each preview lists the targets, and those at the same time share one listing. */
const CONCURRENT_PREVIEWS = 16;

interface Fill {
  readonly volume: string;
  readonly preview: BackupJob;
}

export const volumeFill = defineCommand({
  summary: "Gives volumes the data of the newest backups, also those of another project.",
  description:
    "Each volume gets the newest backup of a volume with its name, and the project gets the secrets in that backup. VMs and groups that use either are stopped meanwhile, and the command waits until they run again. The earlier data and values go to the trash. On a terminal, it asks first. Without one, it copies secrets from another project only with --yes. The cluster does the work, also if the command ends. `backup job cancel` stops it, and starts everything again.",
  arguments: {
    volumes: {
      description: "Names of the volumes (default: all of the project, or if it has none, all of the other one).",
      variadic: true,
      optional: true,
      complete: { kind: "volume" },
    },
  },
  options: fillOptions,
  examples: {
    "Give staging the data of production": "blixard volume fill --from shop --project staging",
    "Return one volume to an earlier day": "blixard volume fill pgdata --at 2026-12-24",
  },
  async run(context, { volumes: named }, options) {
    const fills = await planFills(context, named, options);
    const backups = context.node.client(BackupService);
    const request = {
      volumes: fills.map(({ volume, preview }) => ({
        volume,
        backup: { name: preview.backupId, target: preview.target },
      })),
      sourceProject: options.from ?? "",
      keptSecrets: options.keepSecret,
    };
    const send = (more: { readonly preview: true } | { readonly operationId: string; readonly copySecrets: boolean }) =>
      waitForAnswer(context, "the fill", (call) => backups.fillVolumes({ ...request, ...more }, call));
    const { users = [], replacedSecrets: secrets = [] } = (await send({ preview: true })).fill ?? {};
    const titles = users.map(titleOfObject);
    const lines = [
      ...(await Promise.all(fills.map((fill) => describeFill(context, fill)))),
      ...describeSecrets(fills, secrets),
      ...(users.length === 0 ? [] : [`Meanwhile, these stop: ${titles.join(", ")}.`]),
    ];
    await context.printer.note(...lines);
    const copySecrets = await confirmSecrets(
      context,
      fills.map(({ preview }) => preview),
      options.yes,
    );
    const isConfirmed = options.yes || copySecrets || !context.io.stdin.isTerminal;
    await confirm(context, "What is replaced stays in the trash for a day.", isConfirmed);
    const begun = await send({ operationId: context.io.randomHex(16), copySecrets });
    await context.printer.note(`Job ${begun.id} does that, also if this command ends.`);
    const job = await followJob(context, startLimit(options.timeout), begun).catch(async (error: unknown) => {
      if (!context.signal.aborted) await succeeds(printPartialResult(context, begun));
      throw error;
    });
    await context.printer.outcome(BackupJobSchema, job, ...resultsOf(job.fill));
  },
});

function requestOf(volume: string, { from = "", keepSecret, target, at }: FillOptions) {
  const backup = referenceOf("", { target, at });
  return { backup, volume, sourceProject: from, keptSecrets: keepSecret, replaceVolumes: true, replaceSecrets: true };
}

/** The newest backup comes last, so that its secrets stay. @throws BlixardError if a restore would be refused */
async function planFills(context: CommandContext, named: readonly string[], options: FillOptions): Promise<Fill[]> {
  const backups = context.node.client(BackupService);
  const volumes = named.length > 0 ? [...new Set(named)] : await listVolumes(context, options.from);
  const answers: (Fill | BlixardError)[] = [];
  await forEachConcurrently(volumes.entries(), CONCURRENT_PREVIEWS, async ([index, volume]) => {
    const request = { ...requestOf(volume, options), preview: true };
    try {
      const preview = await waitForAnswer(context, volume, (call) => backups.restoreBackup(request, call));
      answers[index] = { volume, preview };
    } catch (error) {
      const failure = fromRpcError(error);
      // A cause says that a target could not be read, and that one may have the backup.
      if (named.length > 0 || failure.code !== "BACKUP_NOT_FOUND" || failure.cause !== undefined) throw error;
      answers[index] = failure;
    }
  });
  const fills = answers.filter((answer) => "preview" in answer);
  const missing = answers.filter((answer) => answer instanceof BlixardError);
  if (fills.length === 0)
    throw missing[0] ?? new BlixardError("OBJECT_NOT_FOUND", "there is no volume to fill", { hint: "Name one." });
  await context.printer.warn(...missing.map(({ message }) => `${message}, so that volume stays as it is`));
  const kept = fills.flatMap(({ preview }) => preview.restore?.keptSecrets ?? []);
  // Otherwise, a typing error would copy the very secret that must stay away.
  const unknown = options.keepSecret.find((name) => !kept.includes(name));
  if (unknown !== undefined)
    throw new BlixardError("OBJECT_NOT_FOUND", `none of these backups has a secret ${unknown}`, {
      hint: "Correct --keep-secret, or leave it out. Nothing was changed.",
    });
  return fills.toSorted((left, right) => (left.preview.backupId < right.preview.backupId ? -1 : 1));
}

async function listVolumes({ node }: CommandContext, source: string | undefined): Promise<readonly string[]> {
  async function namesIn(project: string): Promise<string[]> {
    const pages = await pagesOf(node.client(VolumeService).listVolumes, { project });
    return pages.flatMap(({ items }) => items.map(({ metadata }) => metadata?.name ?? ""));
  }
  const own = await namesIn("");
  return own.length > 0 || source === undefined ? own : namesIn(source);
}

async function describeFill({ node }: CommandContext, { volume, preview }: Fill): Promise<string> {
  const { project, sourceProject, backupId, target, vm } = preview;
  const source = sourceProject || project;
  const { time } = await node.client(BackupService).getBackup({ project: source, backup: { name: backupId, target } });
  return `Volume ${volume} in project ${project} gets the data of ${vm} in project ${source}, from ${minuteText(time)}.`;
}

function describeSecrets(fills: readonly Fill[], replaced: readonly string[]): readonly string[] {
  const all = new Set(fills.flatMap(({ preview }) => Object.keys(preview.restore?.secrets ?? {})));
  const names = [...all].toSorted().map((name) => (replaced.includes(name) ? `${name} (replaces its value)` : name));
  return all.size === 0 ? [] : [`These secrets come along, unless you give --keep-secret: ${names.join(", ")}.`];
}

/** A job that has failed may have filled some volumes, and may have left users stopped. */
async function printPartialResult({ node, printer }: CommandContext, { id, project }: BackupJob): Promise<void> {
  for await (const { fill } of node.client(BackupService).watchBackupJob({ name: id, project }))
    return printer.note(...resultsOf(fill), ...(fill?.problems ?? []).map(printable));
}

function resultsOf(fill: BackupFill | undefined): readonly string[] {
  return fill?.volumes.flatMap(({ result }) => result || []) ?? [];
}
