/** Converts between string unions in the model and protobuf enums. */
import { DiskFirmware, DiskFormat, ImageFileRole } from "#gen/api/blixard/v1/image_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { DesiredVmState, ReadinessSource, SnapshotGuest, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { grantsOf } from "#model/access/access.ts";
import { allRights, type Grants, type UserRole } from "#model/access/principal.ts";
import { type Codec, orElse, type PartialCodec } from "./field-rules.ts";

type WordOf<Enum> = Lowercase<Exclude<keyof Enum & string, "UNSPECIFIED">>;
type EnumCodec<Enum> = PartialCodec<WordOf<Enum>, number, Enum[keyof Enum]>;

/** The model's words are the names of the values in lower case. */
export function createEnumCodec<const Enum extends Record<string, number>>(values: Enum): EnumCodec<Enum> {
  const named = Object.entries(values).filter(([name]) => name !== "UNSPECIFIED");
  const numbers = new Map(named.map(([name, number]) => [name.toLowerCase(), number]));
  const words = new Map(named.map(([name, number]) => [number, name.toLowerCase() as WordOf<Enum>]));
  return { toWire: (word) => numbers.get(word) as Enum[keyof Enum], fromWire: (wire) => words.get(wire) };
}

export const vmStateCodec = createEnumCodec(VmState);
export const desiredVmStateCodec = createEnumCodec(DesiredVmState);
export const readinessCodec = createEnumCodec(ReadinessSource);
export const snapshotGuestCodec = createEnumCodec(SnapshotGuest);
export const imageFileRoleCodec = createEnumCodec(ImageFileRole);
export const diskFormatCodec = createEnumCodec(DiskFormat);
export const diskFirmwareCodec = createEnumCodec(DiskFirmware);

const { NODE, VIEWER, OPERATOR, ADMIN } = CallerRole;
export const tokenRoleCodec = createEnumCodec({ NODE, VIEWER, OPERATOR, ADMIN });

/** A role of a newer version allows only reading. */
export const userRoleCodec = orElse(createEnumCodec({ VIEWER, OPERATOR, ADMIN }), "viewer");

export const projectRolesCodec: Codec<ReadonlyMap<string, UserRole>, GrantsMessage["projects"]> = {
  toWire: (roles) => Object.fromEntries([...roles].map(([project, role]) => [project, userRoleCodec.toWire(role)])),
  fromWire: (roles) => new Map(Object.entries(roles).map(([project, role]) => [project, userRoleCodec.fromWire(role)])),
};

interface GrantsMessage {
  readonly role: CallerRole;
  readonly projects: Readonly<Record<string, CallerRole>>;
  readonly rights: readonly string[];
}

/** Rights of a newer version allow nothing. */
export function grantsFromMessage({ role, projects, rights }: GrantsMessage): Grants {
  return grantsOf({
    role: role === CallerRole.UNSPECIFIED ? undefined : userRoleCodec.fromWire(role),
    projects: projectRolesCodec.fromWire(projects),
    rights: allRights.filter((right) => rights.includes(right)),
  });
}

export function grantsToMessage({ role, projects = new Map(), rights = [] }: Grants) {
  return {
    role: role === undefined ? CallerRole.UNSPECIFIED : userRoleCodec.toWire(role),
    projects: projectRolesCodec.toWire(projects),
    rights: [...rights],
  };
}
