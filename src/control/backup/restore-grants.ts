/**
 * Describes what the settings in a backup give its VM. Without encryption, everybody who can write to the target can
 * choose them, and they then get the rights of the user who restores. So that user sees them. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { egressRangesOf, publishedPortsOf, type VmNetwork } from "#model/vm/vm-network.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { imagesOfBackup, planImage, planSpec, type RestoreJob, type Settings } from "./plan-restore.ts";
import { secretNamesOf } from "#model/secret/vm-secrets.ts";

/** An encrypted target needs no list. Viewers see jobs, so commands and secrets are named, but never quoted. */
export function describeGrants(view: StoreView, job: RestoreJob, settings: Settings): string[] {
  if (job.kind === "test" || view.objectById(backupTargetKind, job.targetId)?.spec.noEncryption !== true) return [];
  const image = planImage(view, job, settings);
  const spec = planSpec(job, settings, image.name);
  const labels = Object.entries(spec.labels).map(([key, value]) => `${key}=${value}`);
  const commands = [...spec.entrypoint, ...spec.command, spec.readyCommand, spec.liveCommand, spec.renewCommand];
  const newImages = imagesOfBackup(settings).filter((_, number) => !planImage(view, job, settings, number).exists);
  return [
    ...grantsOfNetwork(spec.network),
    spec.cpu !== "" && `the processor ${spec.cpu}`,
    // Services, rules and policies select by them.
    labels.length > 0 && `the labels ${labels.toSorted().join(",")}`,
    ...spec.programs.map(({ name }) => `the further program ${name}`),
    newImages.length > 0 && "a new image from the backup, with its kernel",
    (spec.commandLine !== "" || (!image.exists && settings.image.commandLine !== "")) && "kernel arguments",
    spec.sshKeys.length > 0 && `SSH keys (${spec.sshKeys.length})`,
    spec.userData !== "" && "user data",
    spec.files.length > 0 && "mounted files",
    spec.environment.length > 0 && "environment variables",
    ...secretNamesOf(spec).map((name) => `the secret ${name}`),
    commands.some((command) => command !== "") && "commands of its own",
  ].filter((grant) => grant !== false);
}

/** The job reads the settings again when it runs. @throws BlixardError VM_STATE_CONFLICT */
export function requireShownGrants(view: StoreView, job: RestoreJob, settings: Settings): void {
  const added = describeGrants(view, job, settings).find((grant) => !job.restore.grants.includes(grant));
  if (added === undefined) return;
  throw new BlixardError("VM_STATE_CONFLICT", `the restore would now also give the VM ${added}`, {
    hint: `Check who can write to target ${job.target}. Then restore it again, and read what it grants.`,
  });
}

function grantsOfNetwork(network: VmNetwork): readonly string[] {
  const ports = publishedPortsOf(network).map(
    ({ hostAddress, hostPort, guestPort, protocol }) =>
      `the host's port ${hostAddress}:${hostPort || "any"}/${protocol} for its port ${guestPort}`,
  );
  switch (network.kind) {
    case "none":
      return [];
    case "private":
      return [`a place in the network ${network.network}`, ...ports];
    case "bridge":
      return [`the host's bridge ${network.bridge}${network.macAddress ? ` as ${network.macAddress}` : ""}`];
    case "user":
      return [
        ...ports,
        ...(network.egress ? ["egress"] : []),
        ...egressRangesOf(network).map((range) => `egress to the private range ${range}`),
      ];
  }
}
