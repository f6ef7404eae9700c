/**
 * Removes from an answer what its caller may not read. Every answer and error of a server passes through here, so a new
 * method or a new message cannot forget it. Pure.
 *
 * - Viewers get no fields with the option `for_operators`.
 * - Users of single projects get the name of a node in place of its address, in all texts that the cluster has written.
 *
 * Handlers could not replace the addresses, because errors of other programs contain addresses that no handler knows
 * about.
 */
import { type DescField, type DescMessage, getOption, ScalarType } from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { GroupAssignedSchema, ReleaseSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { JobRunSchema } from "#gen/api/blixard/v1/job_pb.ts";
import { for_operators as forOperators } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { VolumeAssignedSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { withNames } from "#model/access/node-names.ts";
import { hasRight, hasRole, type Principal } from "#model/access/principal.ts";

export interface Reader {
  readonly principal: Principal;
  /** The project of the request. It applies to messages that name no project. */
  readonly project: string | undefined;
  /** The name of the node that has this address. */
  readonly nodeAt: (address: string) => string | undefined;
}

type Fields = Readonly<Record<string, unknown>>;
interface Place extends Reader {
  readonly hidesAddresses: boolean;
}

/** Users or guests have written these, or they are addresses of VMs. Clients send them back, so they must not change. */
const VERBATIM_FIELDS = new Set(["spec", "metadata", "assigned", "address", "hostAddress"]);
/** Addresses of nodes inside those fields. Clients cannot change them. */
const NODE_ADDRESS_FIELDS = new Set<DescField>([VolumeAssignedSchema.field.nodeAddresses]);
/** These texts inside those fields may quote the state of a VM. */
const QUOTING_FIELDS = new Set<DescField>([
  GroupAssignedSchema.field.problem,
  ReleaseSchema.field.message,
  JobRunSchema.field.message,
]);
const isVerbatim = ({ typeName, file }: DescMessage): boolean =>
  typeName === "blixard.v1.Declaration" || typeName === "blixard.v1.LogEntry" || file.name === "blixard/v1/guest";

const optionOfField = new WeakMap<DescField, boolean>();

function hidesAddresses(principal: Principal): boolean {
  return !hasRole(principal, "viewer") && !hasRight(principal, "nodes");
}

/** Never changes the message, which may belong to the cache. */
export function hideDetails<T>(schema: DescMessage, message: T, reader: Reader | undefined): T {
  if (reader?.principal.kind !== "user" || hasRole(reader.principal, "operator")) return message;
  return hideInMessage(schema, message as Fields, { ...reader, hidesAddresses: hidesAddresses(reader.principal) }) as T;
}

export function hideErrorDetails(error: ConnectError, reader: Reader | undefined): ConnectError {
  if (reader?.principal.kind !== "user" || !hidesAddresses(reader.principal)) return error;
  const details = error
    .findDetails(ErrorDetailSchema)
    .map((detail) => ({ desc: ErrorDetailSchema, value: hideDetails(ErrorDetailSchema, detail, reader) }));
  return new ConnectError(withNames(error.rawMessage, reader), error.code, error.metadata, details, error.cause);
}

function hideInMessage(schema: DescMessage, message: Fields, outer: Place): Fields {
  if (schema.typeName.startsWith("google.")) return message;
  const project = message["project"] ?? (message["metadata"] as Fields | undefined)?.["project"];
  const place = {
    ...outer,
    project: typeof project === "string" && project !== "" ? project : outer.project,
    hidesAddresses: outer.hidesAddresses && !isVerbatim(schema),
  };
  const shown = { ...message };
  for (const member of schema.members) {
    const value = message[member.localName];
    if (value === undefined) continue;
    if (member.kind === "field") shown[member.localName] = hideInField(member, value, place);
    else {
      const chosen = value as { readonly case?: string; readonly value?: unknown };
      const field = member.fields.find(({ localName }) => localName === chosen.case);
      if (field !== undefined) shown[member.localName] = { ...chosen, value: hideInField(field, chosen.value, place) };
    }
  }
  return shown;
}

function hideInField(field: DescField, value: unknown, outer: Place): unknown {
  const isForOperators = optionOfField.getOrInsertComputed(field, () => getOption(field, forOperators));
  if (isForOperators && !hasRole(outer.principal, "operator", outer.project)) return Array.isArray(value) ? [] : "";
  if (NODE_ADDRESS_FIELDS.has(field) && hidesAddresses(outer.principal)) return {};
  if (QUOTING_FIELDS.has(field) && hidesAddresses(outer.principal)) return withNames(value as string, outer);
  const place = VERBATIM_FIELDS.has(field.localName) ? { ...outer, hidesAddresses: false } : outer;
  const { message: schema, scalar } = field;
  if (schema === undefined && !(scalar === ScalarType.STRING && place.hidesAddresses)) return value;
  const hide = (item: unknown): unknown =>
    schema === undefined ? withNames(item as string, place) : hideInMessage(schema, item as Fields, place);
  if (field.fieldKind === "list") return (value as readonly unknown[]).map(hide);
  if (field.fieldKind !== "map") return hide(value);
  return Object.fromEntries(Object.entries(value as Fields).map(([key, item]) => [key, hide(item)]));
}
