/**
 * `blixard volume fill`. Each volume gets an ordinary restore, so one that fails keeps its data.
 *
 *   preview all restores ─► ask ─► stop what uses the volumes or the secrets ─► restore each ─► start it again
 */
import { type BackupJob, BackupService, ListBackupJobsResponseSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { minuteText } from "#wire/common-codec.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { pagesOf } from "../../client/node-connection.ts";
import { defineCommand, type OptionValues } from "../../command.ts";
import { confirm, deletionOptions } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { nodeOptions } from "../../node-options.ts";
import { startLimit, waitForAnswer, waitOptions } from "../../wait.ts";
import { choiceOptions, referenceOf, sourceOptions } from "../backup/backup-options.ts";
import { followJob } from "../backup/jobs.ts";
import { findUsers, type User } from "./fill-users.ts";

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
    "Each volume gets the newest backup of a volume with its name, and the project gets the secrets in that backup. VMs and groups that use either are stopped meanwhile, and the command waits until they run again. The earlier data and values go to the trash. On a terminal, it asks first. If you interrupt it, it prints the commands that start them.",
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
    const volumes = fills.map(({ volume }) => volume);
    const secrets = [...new Set(fills.flatMap(({ preview }) => preview.restore?.replacedSecrets ?? []))];
    const users = await findUsers(context, { volumes, secrets, timeoutMs: options.timeout });
    const lines = [
      ...(await Promise.all(fills.map((fill) => describeFill(context, fill)))),
      ...describeSecrets(fills, secrets),
      ...(users.length === 0 ? [] : [`Meanwhile, these stop: ${users.map(({ title }) => title).join(", ")}.`]),
    ];
    await context.printer.note(...lines);
    await confirm(
      context,
      "What is replaced stays in the trash for a day.",
      options.yes || !context.io.stdin.isTerminal,
    );
    const jobs = await whileStopped(context, fills[0]?.preview.project ?? "", users, () =>
      restoreAll(context, fills, options),
    );
    const results = jobs.map(({ message }) => message);
    await context.printer.outcome(ListBackupJobsResponseSchema, { jobs }, ...results);
  },
});

function requestOf(volume: string, backupId: string, { from = "", keepSecret, target, at }: FillOptions) {
  const backup = referenceOf(backupId, { target, at: backupId === "" ? at : undefined });
  return { backup, volume, sourceProject: from, keptSecrets: keepSecret, replaceVolumes: true, replaceSecrets: true };
}

/** The newest backup comes last, so that its secrets stay. @throws BlixardError if a restore would be refused */
async function planFills(context: CommandContext, named: readonly string[], options: FillOptions): Promise<Fill[]> {
  const backups = context.node.client(BackupService);
  const volumes = named.length > 0 ? [...new Set(named)] : await listVolumes(context, options.from);
  const answers: (Fill | BlixardError)[] = [];
  await forEachConcurrently(volumes.entries(), CONCURRENT_PREVIEWS, async ([index, volume]) => {
    const request = { ...requestOf(volume, "", options), preview: true };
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

async function restoreAll(context: CommandContext, fills: readonly Fill[], options: FillOptions): Promise<BackupJob[]> {
  const backups = context.node.client(BackupService);
  const limit = startLimit(options.timeout);
  const jobs: BackupJob[] = [];
  // Restores that run at the same time could not both replace one secret.
  for (const { volume, preview } of fills) {
    const request = { ...requestOf(volume, preview.backupId, options), operationId: context.io.randomHex(16) };
    const begun = await waitForAnswer(context, volume, (call) => backups.restoreBackup(request, call));
    const job = await followJob(context, limit, begun).catch(async (error: unknown) => {
      await context.printer.note(...jobs.map(({ message }) => message));
      throw error;
    });
    jobs.push(job);
  }
  return jobs;
}

/** The users also start again after a failure, unless the work goes on without this command. */
async function whileStopped<T>(
  context: CommandContext,
  project: string,
  users: readonly User[],
  work: () => Promise<T>,
): Promise<T> {
  const commandsOf = (some: readonly User[]): readonly string[] =>
    some.flatMap((user) => user.commands).map((command) => `  ${command} --project ${project}`);
  // Nothing else remembers the mounts and the counts, and a command that is killed can print nothing more.
  if (users.length > 0)
    await context.printer.note("If this command is killed, these start what it has stopped:", ...commandsOf(users));
  const stopped: User[] = [];
  let result: T;
  try {
    // A database stops after its clients, and starts before them.
    for (const user of users.toReversed()) {
      stopped.unshift(user);
      await user.stop();
    }
    result = await work();
  } catch (error) {
    const goesOn = context.signal.aborted || error instanceof WaitTimeoutError;
    const isStopped = goesOn || (await startAll(stopped)).length > 0;
    const commands = commandsOf(stopped);
    if (isStopped && commands.length > 0)
      await context.printer.note(
        "When `blixard backup job list` shows no running restore, start what was stopped:",
        ...commands,
      );
    throw error;
  }
  const [failure] = await startAll(stopped);
  if (failure === undefined) return result;
  await context.printer.note("The volumes are filled, but not everything runs again.");
  throw failure;
}

/** Resolves with the failures. One that does not start must not leave the others stopped. */
async function startAll(users: readonly User[]): Promise<readonly unknown[]> {
  const failures: unknown[] = [];
  for (const user of users) await user.start().catch((error: unknown) => failures.push(error));
  return failures;
}
