/**
 * Turns the settings in a backup into those of a restored VM. Pure. Everyone who can write to the target chooses these
 * settings, so they are only a request, which passes the usual admission with the rights of its caller.
 *
 * The test of a backup uses QEMU's restricted user network. Unlike a private one, it needs no root, no range and no
 * object that a crash could leave behind. A guest that needs other VMs to become ready cannot be tested this way.
 */
import { create, fromJsonString } from "@bufbuild/protobuf";
import {
  type BackupImage,
  type BackupSecret,
  type BackupSettings,
  BackupSettingsSchema,
} from "#gen/api/blixard/node/v1/backup_pb.ts";
import { type BackupJob, type BackupRestore, BackupRestoreSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import type { StoredBackup } from "#backup/archive.ts";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { networkKind, objectsIn } from "#kinds/declared/network/network.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { refusalOfAddress, refusalOfPorts } from "#kinds/declared/vm-links.ts";
import { requireHostAccess } from "#model/access/host-access.ts";
import { allRights, type Principal } from "#model/access/principal.ts";
import { parseNewVmSpec, type RestoredRoot } from "#model/image/vm-from-image.ts";
import { invalid, parseImageName, parseObjectName } from "#model/names.ts";
import { selects } from "#model/network/plan-connection.ts";
import { inProject, projectOption, SHARED } from "#model/project.ts";
import { usageOfVm } from "#model/quota.ts";
import { isDiskName, joinVolume, splitVolume } from "#model/vm/vm-disk.ts";
import type { VmSpecValues } from "#model/vm/vm-fields.ts";
import type { VmNetworkInput } from "#model/vm/vm-network.ts";
import { decideVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { checkQuota } from "#store/cache/check-quota.ts";
import { lookUpImage } from "#store/cache/find.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { networkInputFromMessage } from "#wire/vm-network-codec.ts";
import { vmSpecInputFromMessage } from "#wire/vm-spec-codec.ts";
import { withoutNesting } from "#model/cluster/processor.ts";
import { pinSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { MAXIMUM_VM_SECRETS, renameSecrets } from "#model/secret/vm-secrets.ts";
import { secretNamesOfVm } from "./plan-secrets.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";

/** A detached volume names the secrets of all settings that its VM held: the present, the pending and the earlier ones. */
const MAXIMUM_SECRETS = 3 * MAXIMUM_VM_SECRETS;

export type RestoreJob = BackupJob & { readonly restore: BackupRestore };
export type Settings = BackupSettings & { readonly image: BackupImage };

/** @throws BlixardError BACKUP_TOO_NEW, BACKUP_DAMAGED */
export function readSettings({ id, settings: json }: Pick<StoredBackup, "id" | "settings">): BackupSettings {
  // The parser's messages quote values, which may be secrets.
  const parse = (ignoreUnknownFields: boolean): BackupSettings | undefined =>
    unlessThrown(() => fromJsonString(BackupSettingsSchema, json, { ignoreUnknownFields }));
  const settings = parse(false);
  if (settings !== undefined && isConsistent(settings)) return settings;
  if (settings === undefined && parse(true) !== undefined) {
    throw new BlixardError("BACKUP_TOO_NEW", `backup ${id} has settings that this release does not know`, {
      hint: "Restore it with the release that wrote it, or a newer one.",
    });
  }
  throw new BlixardError("BACKUP_DAMAGED", `the settings in backup ${id} cannot be read`, {
    hint: "Restore an earlier backup.",
  });
}

/** A backup has either a VM with its image and its volumes, or one volume. */
function isConsistent({ spec, image, programImages, mainImageDigest, volumes, secrets }: BackupSettings): boolean {
  const mainCount = Number(mainImageDigest !== "");
  if (!arePossibleSecrets(secrets) || programImages.length > MAXIMUM_PROGRAMS + mainCount) return false;
  if (mainCount > 0 && !programImages.some(({ digest }) => digest === mainImageDigest)) return false;
  const names = volumes.map(({ name }) => name);
  if (new Set(names).size < names.length || !names.every(isDiskName)) return false;
  return spec === undefined ? names.length === 1 : image !== undefined && names.length <= spec.volumes.length;
}

/** Each becomes an object, and its name a part of the job's record. */
function arePossibleSecrets(secrets: BackupSettings["secrets"]): boolean {
  const isPossible = ({ name, value }: BackupSecret): boolean =>
    unlessThrown(() => parseObjectName("secret", name)) === name &&
    value.length > 0 &&
    value.length <= MAXIMUM_SECRET_BYTES;
  const names = new Set(secrets.filter(isPossible).map(({ name }) => name));
  return names.size === secrets.length && names.size <= MAXIMUM_SECRETS;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function requireVmSettings(settings: BackupSettings): Settings {
  if (settings.spec === undefined || settings.image === undefined) throw hasNoVm();
  return { ...settings, image: settings.image };
}

export function hasNoVm(): BlixardError {
  return invalid("backup", "this backup has only a volume, and no VM", "To check its data, verify it without --boot.");
}

/** The image below the root disk comes first. */
export function imagesOfBackup({ image, programImages }: Settings): readonly BackupImage[] {
  return [image, ...programImages];
}

/** Returns the position of the main program's image in `imagesOfBackup`. */
export function mainImageNumberOf({ programImages, mainImageDigest }: Settings): number {
  return programImages.findIndex(({ digest }) => digest === mainImageDigest) + 1;
}

/** The project's image with this content, or else a free name for it. A template is never used: its guest is older. */
export function planImage(view: StoreView, job: RestoreJob, settings: Settings, imageNumber = 0) {
  const { project } = job;
  const { spec } = settings;
  const image = imagesOfBackup(settings)[imageNumber] ?? settings.image;
  const isOwn = imageNumber === 0 || image.digest === settings.mainImageDigest;
  const user = isOwn ? spec : spec?.programs.find(({ imageDigest }) => imageDigest === image.digest);
  const wanted = parseImageName(user?.image, "spec.image");
  const candidates = view.images.values().flatMap(({ value }) => {
    const isVisible = [project, SHARED].includes(value.project);
    return isVisible && lookUpImage(view, { project, name: value.name })?.value === value ? [value] : [];
  });
  const same = candidates.filter(({ digest, guest }) => digest === image.digest && guest === undefined).toArray();
  const found = same.find(({ name }) => name === wanted) ?? same.find(({ name }) => !name.startsWith(TEST_IMAGE));
  if (found !== undefined) return { name: found.name, exists: true };
  const suffix = imageNumber === 0 ? job.id.slice(0, 8) : `${job.id.slice(0, 6)}-${imageNumber}`;
  if (job.kind === "test") return { name: `${TEST_IMAGE}${suffix}`, exists: false };
  // The name belongs to the image of the main program, not to an earlier one below the root disk.
  const isEarlier = imageNumber === 0 && settings.mainImageDigest !== "";
  const isFree = !isEarlier && lookUpImage(view, { project, name: wanted }) === undefined;
  return { name: isFree ? wanted : `${wanted.slice(0, 54)}-${suffix}`, exists: false };
}

/** It is deleted with the test. */
const TEST_IMAGE = "restore-test-";

/** @param images have the names in this cluster, in the order of `imagesOfBackup`. @throws BlixardError INVALID_ARGUMENT */
export function planSpec(job: RestoreJob, settings: Settings, ...images: readonly string[]): VmSpecValues {
  const own = images[mainImageNumberOf(settings)] ?? images[0];
  const stored = parseNewVmSpec({ spec: { ...vmSpecInputFromMessage(settings.spec), image: own } }, undefined);
  const changes = job.kind === "test" ? seal(stored, job.vm) : adapt(stored, job);
  // Otherwise, the restore would write to a volume that the project already has.
  const lacking = stored.volumes
    .map(splitVolume)
    .find(({ name }) => !settings.volumes.some((volume) => volume.name === name));
  if (lacking !== undefined)
    throw new BlixardError("BACKUP_DAMAGED", `backup ${job.backupId} lacks volume ${lacking.name} of its VM`);
  const renameVolume = (text: string): string => {
    const mount = splitVolume(text);
    return joinVolume({ ...mount, name: job.restore.volumes[mount.name] ?? mount.name });
  };
  const volumes = stored.volumes.map(renameVolume);
  const programs = stored.programs.map((program) => {
    const imageNumber = settings.programImages.findIndex(({ digest }) => digest === program.imageDigest) + 1;
    const image = (imageNumber === 0 ? undefined : images[imageNumber]) ?? program.image;
    return { ...program, image, imageDigest: "", volumes: program.volumes.map(renameVolume) };
  });
  const renamed = renameSecrets(stored, secretNamesOfVm(job.restore));
  // Nobody restores data to have it deleted again without notice.
  return parseNewVmSpec({ spec: { ...renamed, ...changes, volumes, programs, lifetimeMs: 0 } }, undefined);
}

/** @param name of the first of `imagesOfBackup` in this cluster */
export function planRoot(view: StoreView, { project }: RestoreJob, settings: Settings, name = ""): RestoredRoot {
  if (settings.mainImageDigest === "") return {};
  const isShared = lookUpImage(view, { project, name })?.value.project === SHARED;
  const { digest, diskBytes } = settings.image;
  return { root: { image: { name, digest, isShared }, diskBytes: Number(diskBytes) } };
}

/** The options of a restore that tests a backup of this VM. */
export function testOf(jobId: string, vmName: string): BackupRestore {
  return create(BackupRestoreSchema, { name: `${vmName.slice(0, 49)}-test-${jobId.slice(0, 8)}` });
}

const anywhere = { constraints: [], affinity: [], antiAffinity: [], cpu: "" } as const;

function adapt(spec: VmSpecValues, { restore, sourceProject }: RestoreJob): VmSpecInput {
  const chosen = networkInputFromMessage(restore.network);
  return {
    ...(restore.anywhere && anywhere),
    // Half of the original's clients would otherwise reach the old data.
    ...(restore.besideOriginal && { aliases: [] }),
    network: chosen ?? (restore.besideOriginal || sourceProject !== "" ? withoutAddresses(spec) : spec.network),
    ...(chosen !== undefined && chosen.kind !== "private" && { readyPort: 0 }),
  };
}

/** The node chooses other ports, and the VM's ID gives it other addresses. */
function withoutAddresses({ network }: VmSpecValues): VmNetworkInput {
  if (network.kind === "bridge") return { ...network, macAddress: undefined };
  if (network.kind === "none") return network;
  const ports = network.ports?.map((port) => ({ ...port, hostPort: 0 }));
  return network.kind === "private" ? { ...network, address: undefined, ports } : { ...network, ports };
}

/**
 * The guest gets an address from the hypervisor, and reaches nothing. Without labels, no service, rule, policy or other
 * VM selects it. Only a ready port is forwarded, from a free port of the node's loopback: the node probes it there.
 */
function seal({ network, readyPort, hostname, cpu }: VmSpecValues, originalName: string): VmSpecInput {
  const ports = readyPort === 0 ? [] : [{ hostAddress: "127.0.0.1", guestPort: readyPort }];
  return {
    network: network.kind === "none" ? network : { kind: "user", egress: false, ports },
    cpu: withoutNesting(cpu),
    hostname: hostname || originalName,
    labels: {},
    affinity: [],
    antiAffinity: [],
    diskCopies: 1,
    restartPolicy: "never",
    onNodeLoss: "hold",
    acceptDiskLoss: false,
    protect: false,
  };
}

/** Returns undefined for a test, whose settings need no right. */
export function principalOf(job: RestoreJob): Principal | undefined {
  return job.kind === "test" ? undefined : principalWithRights(job, job.restore.rights);
}

export function principalWithRights({ created }: BackupJob, rights: readonly string[]): Principal {
  const name = (created?.caller ?? "").replace(/^user /, "");
  return { kind: "user", name, role: undefined, rights: allRights.filter((right) => rights.includes(right)) };
}

/**
 * Refuses a restore that cannot succeed, before any data is read.
 * @throws BlixardError VM_NAME_TAKEN, OBJECT_NOT_FOUND, PERMISSION_DENIED, QUOTA_EXCEEDED, VALUE_TAKEN, INVALID_ARGUMENT
 */
export function checkRestore(view: StoreView, job: RestoreJob, settings: Settings): void {
  const { project, restore } = job;
  const isPlanned = view.backups.activeJobs
    .values()
    .some((other) => other.id !== job.id && other.project === project && other.restore?.name === restore.name);
  if (isPlanned || view.findVm(restore.name, project) !== undefined) {
    throw new BlixardError("VM_NAME_TAKEN", `a VM named ${restore.name} already exists${inProject(project)}`, {
      field: "name",
      hint: "A restore never replaces a VM. Choose another name with --as, or restore only a volume with --volume.",
    });
  }
  const spec = planSpec(job, settings, planImage(view, job, settings).name);
  requireHostAccess({ principal: principalOf(job), view }, spec);
  if (spec.network.kind === "private") checkNetwork(view, job, spec.network.network, spec.labels);
  // The restore creates the other secrets later, so their versions do not matter yet.
  pinSecrets(view, project, spec, Object.fromEntries(Object.values(restore.secrets).map((name) => [name, 0])));
  checkAddress(view, project, spec);
  checkPorts(view, project, spec);
  const imageDiskBytes = Math.max(Number(settings.image.diskBytes), spec.diskSizeBytes);
  const usage = usageOfVm({ spec: decideVmSpec(spec, { imageHasDisk: imageDiskBytes > 0 }), imageDiskBytes });
  const diskBytes = settings.volumes.reduce(
    (sum, { sizeBytes, copies }) => sum + Number(sizeBytes) * (job.kind === "test" ? 1 : copies),
    usage.diskBytes,
  );
  checkQuota(view, { project, title: `VM ${restore.name}`, usage: { ...usage, diskBytes } });
}

function checkPorts(view: StoreView, project: string, { network }: VmSpecValues): void {
  const refusal = refusalOfPorts(view, project, network);
  if (refusal === undefined) return;
  const hint = "The VM had this port. To restore it without its ports, name its network with --network.";
  throw new BlixardError(refusal.code, refusal.message, { field: "network", hint });
}

function checkAddress(view: StoreView, project: string, { network }: VmSpecValues): void {
  const refusal = refusalOfAddress(view, project, network);
  if (refusal === undefined || network.kind !== "private") return;
  const hint = `The VM had this fixed address. To restore it with another one, add --network ${network.network}.`;
  throw new BlixardError(refusal.code, refusal.message, { field: "network", hint });
}

function checkNetwork(view: StoreView, job: RestoreJob, name: string, labels: VmSpecValues["labels"]): void {
  const { project, restore } = job;
  if (view.object(networkKind, project, name) === undefined) {
    throw new BlixardError(
      "OBJECT_NOT_FOUND",
      `the VM needs the network ${name}, which does not exist${inProject(project)}`,
      {
        field: "network",
        hint: `Create it with \`blixard network create ${name}${projectOption(project)}\`, or choose another one with --network.`,
      },
    );
  }
  if (!restore.besideOriginal || restore.stopped || restore.network !== undefined) return;
  const service = objectsIn(view, serviceKind, { project, name }).find((each) =>
    selects(serviceOf(each).selector, labels),
  );
  if (service === undefined) return;
  const message = `service ${service.metadata.name} would send connections to both ${job.vm} and its older copy`;
  throw new BlixardError("VM_STATE_CONFLICT", message, {
    hint: `Add --stopped and change the labels before you start it, or add --network none. If you want both, add --network ${name}.`,
  });
}
