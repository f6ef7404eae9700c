/**
 * Creates and removes the project of `blixard cluster test`. The removal asks the cluster what the project has, so it
 * also finds what an interrupted request has made, and it can be repeated.
 */
import { basename, dirname } from "node:path";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupTargetService } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { errorCodes, isPassing } from "#base/errors.ts";
import { retryWhile, succeeds } from "#base/waiting.ts";
import { hasEnded } from "#kinds/declared/backup/backup-records.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { NEVER_INTERRUPTED } from "../../../client/node-connection.ts";
import { requireVm } from "../../../client/read-vm-states.ts";
import type { CommandContext } from "../../../context.ts";
import { usageError } from "../../../usage-error.ts";
import { waitForVm } from "../../../vm/wait-for-vm.ts";
import { followJob } from "../../backup/jobs.ts";
import type { StepContext } from "./guests.ts";

/** Only a project with this label is ever removed. */
const LABEL = "cluster-test";
const BACKOFF = { initialMs: 200, maximumMs: 2_000 };

/** After Ctrl-C, the request could otherwise arrive when the removal has found no project. */
export async function createProject({ node }: CommandContext, name: string): Promise<void> {
  const request = { name, labels: { [LABEL]: "true" }, spec: {} };
  await node.client(ProjectService).createProject(request, { signal: NEVER_INTERRUPTED });
}

/** @throws BlixardError USAGE, OBJECT_NOT_FOUND */
export async function requireTestProject({ node }: CommandContext, name: string): Promise<void> {
  const { metadata } = await node.client(ProjectService).getProject({ name });
  if (metadata?.labels[LABEL] === undefined)
    usageError(`${name} is not the project of a test`, `\`blixard project list --label ${LABEL}=true\` shows those.`);
}

/**
 * Resolves with the places of backups whose empty target remains.
 * @param triedPlace a target that was refused may have left its folder there
 */
export async function removeProject(
  context: StepContext,
  name: string,
  triedPlace?: string,
): Promise<readonly string[]> {
  const { node, io, limit, signal } = context;
  const places = new Set(triedPlace === undefined ? [] : [triedPlace]);
  const endTimeMs = io.now() + limit.timeoutMs;
  /** Nodes release disks and images a moment after their VM has ended, and the cluster deletes some things itself. */
  function mayRetry(error: unknown): boolean {
    const { code } = fromRpcError(error);
    const isChanging = ["FAILED_PRECONDITION", "NOT_FOUND"].includes(errorCodes[code].grpc);
    return (isChanging || isPassing({ code })) && io.now() < endTimeMs;
  }
  const retries = { clock: createSystemClock({ keepsAlive: true }), backoff: BACKOFF, signal };
  await retryWhile(retries, mayRetry, async () => {
    await endJobs(context);
    await removeVms(context);
    await removeBackups(context, places);
    await removeDisks(context);
    for (const { metadata } of (await node.client(NetworkService).listNetworks({})).items)
      await node.client(NetworkService).deleteNetwork({ name: metadata?.name ?? "" });
    // The list also has the images that other projects share.
    for (const image of (await node.client(ImageService).listImages({})).images)
      if (image.project === name) await node.client(ImageService).deleteImage({ name: image.name });
    await node.client(ProjectService).deleteProject({ name });
  });
  const remaining = [];
  for (const place of places) if (!(await removeFolder(context, place, name))) remaining.push(place);
  return remaining;
}

async function endJobs(context: StepContext): Promise<void> {
  const backups = context.node.client(BackupService);
  for (const job of (await backups.listBackupJobs({})).jobs.filter((each) => !hasEnded(each))) {
    await backups.cancelBackupJob({ name: job.id });
    // A cancelled job counts as failed.
    await succeeds(followJob(context, context.limit, job));
  }
}

async function removeVms(context: StepContext): Promise<void> {
  const vms = context.node.client(VmService);
  const deleted = [];
  // All guests get their order first, so that a node that is down keeps only its own.
  for (const { id } of (await vms.listVms({ pageSize: 1000 })).vms)
    deleted.push(requireVm(await vms.deleteVm({ vm: id, force: true, purge: true })));
  for (const vm of deleted) await waitForVm(context, context.limit, "deleted", vm);
}

/** @param places keeps those of the deleted targets that still have their file */
async function removeBackups(context: StepContext, places: Set<string>): Promise<void> {
  const { node, limit } = context;
  const backups = node.client(BackupService);
  const { items } = await node.client(BackupTargetService).listBackupTargets({});
  for (const { metadata, spec } of items) {
    const [target, place] = [metadata?.name ?? "", spec?.url ?? ""];
    // The prune reports what is wrong with a place.
    const clear = async (): Promise<boolean> =>
      (await backups.clearBackupTarget({ name: target }, { timeoutMs: 0 }).catch(() => undefined))?.isRemoved === true;
    places.delete(place);
    // An earlier attempt may have cleared it, and then it cannot be listed.
    if (!(await clear())) {
      for (const { id } of (await backups.listBackups({ target, refresh: true })).backups)
        await followJob(context, limit, await backups.deleteBackup({ name: id, target }));
      // A backup that has failed leaves chunks.
      await followJob(context, limit, await backups.pruneBackups({ name: target }));
      if (!(await clear())) places.add(place);
    }
    await node.client(BackupTargetService).deleteBackupTarget({ name: target });
  }
}

async function removeDisks({ node }: StepContext): Promise<void> {
  for (const { metadata } of (await node.client(VolumeService).listVolumes({})).items)
    await node.client(VolumeService).deleteVolume({ name: metadata?.name ?? "" });
  for (const { id } of (await node.client(TrashService).listTrash({})).items)
    await node.client(TrashService).purgeFromTrash({ item: id });
}

/** The cluster cannot clear a folder whose target it has refused. On a node, this command can do that. */
async function removeFolder({ node }: StepContext, place: string, project: string): Promise<boolean> {
  if (node.address?.kind !== "unix" || !place.startsWith("/") || basename(place) !== project) return false;
  async function remove(): Promise<void> {
    await using parent = await ForeignFolder.open(dirname(place));
    await parent.remove(project);
  }
  return succeeds(remove());
}
