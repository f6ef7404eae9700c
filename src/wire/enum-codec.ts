/** Converts between string unions in the model and protobuf enums. */
import {
  DesiredVmState as DesiredVmStateEnum,
  ReadinessSource,
  SnapshotGuest as SnapshotGuestEnum,
  VmState as VmStateEnum,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import {
  DiskFirmware as DiskFirmwareEnum,
  DiskFormat as DiskFormatEnum,
  ImageFileRole as ImageFileRoleEnum,
} from "#gen/api/blixard/v1/image_pb.ts";
import { grantsOf, type TokenRole } from "#model/access/access.ts";
import type { DiskFirmware, DiskFormat, ImageFileRole } from "#model/image/image.ts";
import type { DesiredVmState, ReadinessSource as ReadinessWord, VmState } from "#model/vm/vm.ts";
import type { SnapshotGuest } from "#model/vm/vm-snapshot.ts";
import { allRights, type Grants, type UserRole, userRoles } from "#model/access/principal.ts";

export interface EnumCodec<Word extends string, Wire extends number> {
  toWire(word: Word): Wire;
  /** Undefined for unspecified values and those of newer versions. */
  fromWire(wire: number): Word | undefined;
}

export const vmStateCodec = createEnumCodec<VmState, VmStateEnum>({
  pending: VmStateEnum.PENDING,
  scheduled: VmStateEnum.SCHEDULED,
  preparing: VmStateEnum.PREPARING,
  starting: VmStateEnum.STARTING,
  running: VmStateEnum.RUNNING,
  stopping: VmStateEnum.STOPPING,
  stopped: VmStateEnum.STOPPED,
  paused: VmStateEnum.PAUSED,
  migrating: VmStateEnum.MIGRATING,
  failed: VmStateEnum.FAILED,
  lost: VmStateEnum.LOST,
});

export const desiredVmStateCodec = createEnumCodec<DesiredVmState, DesiredVmStateEnum>({
  running: DesiredVmStateEnum.RUNNING,
  stopped: DesiredVmStateEnum.STOPPED,
  paused: DesiredVmStateEnum.PAUSED,
  deleted: DesiredVmStateEnum.DELETED,
});

export const readinessCodec = createEnumCodec<ReadinessWord, ReadinessSource>({
  guest: ReadinessSource.GUEST,
  ssh: ReadinessSource.SSH,
  qemu_agent: ReadinessSource.QEMU_AGENT,
  port: ReadinessSource.PORT,
  hypervisor: ReadinessSource.HYPERVISOR,
});

export const snapshotGuestCodec = createEnumCodec<SnapshotGuest, SnapshotGuestEnum>({
  stopped: SnapshotGuestEnum.STOPPED,
  running: SnapshotGuestEnum.RUNNING,
  frozen: SnapshotGuestEnum.FROZEN,
});

export const imageFileRoleCodec = createEnumCodec<ImageFileRole, ImageFileRoleEnum>({
  kernel: ImageFileRoleEnum.KERNEL,
  initrd: ImageFileRoleEnum.INITRD,
  disk: ImageFileRoleEnum.DISK,
  memory: ImageFileRoleEnum.MEMORY,
  devices: ImageFileRoleEnum.DEVICES,
});

export const diskFormatCodec = createEnumCodec<DiskFormat, DiskFormatEnum>({
  raw: DiskFormatEnum.RAW,
  qcow2: DiskFormatEnum.QCOW2,
});

export const diskFirmwareCodec = createEnumCodec<DiskFirmware, DiskFirmwareEnum>({
  bios: DiskFirmwareEnum.BIOS,
  uefi: DiskFirmwareEnum.UEFI,
});

export const tokenRoleCodec = createEnumCodec<TokenRole, CallerRole>({
  node: CallerRole.NODE,
  viewer: CallerRole.VIEWER,
  operator: CallerRole.OPERATOR,
  admin: CallerRole.ADMIN,
});

function createEnumCodec<Word extends string, Wire extends number>(
  table: Readonly<Record<Word, Wire>>,
): EnumCodec<Word, Wire> {
  const words = new Map<number, Word>();
  for (const word in table) words.set(table[word], word);
  return { toWire: (word) => table[word], fromWire: (wire) => words.get(wire) };
}

interface GrantsMessage {
  readonly role: CallerRole;
  readonly projects: Readonly<Record<string, CallerRole>>;
  readonly rights: readonly string[];
}

/** Roles of a newer version allow only reading, and its rights nothing. */
export function grantsFromMessage({ role, projects, rights }: GrantsMessage): Grants {
  const userRoleOf = (wire: CallerRole): UserRole =>
    userRoles.find((each) => each === tokenRoleCodec.fromWire(wire)) ?? "viewer";
  return grantsOf({
    role: role === CallerRole.UNSPECIFIED ? undefined : userRoleOf(role),
    projects: new Map(Object.entries(projects).map(([project, wire]) => [project, userRoleOf(wire)])),
    rights: allRights.filter((right) => rights.includes(right)),
  });
}

export function grantsToMessage({ role, projects = new Map(), rights = [] }: Grants) {
  return {
    role: role === undefined ? CallerRole.UNSPECIFIED : tokenRoleCodec.toWire(role),
    projects: Object.fromEntries([...projects].map(([project, each]) => [project, tokenRoleCodec.toWire(each)])),
    rights: [...rights],
  };
}
