/**
 * The one place that removes what a caller may not read. Pure.
 *
 * - Nobody gets secret fields, credentials in commands and URLs, or the texts of commands that a file took from a variable.
 * - Viewers get no fields with the option `for_operators`, and no commands in spans.
 * - Users of single projects get the name of a node in place of its address, in all texts that the cluster has written.
 *
 * Every answer and error of a server passes through here, so a new method or a new message cannot forget it. A sentence
 * has no fields, though. So a handler that makes sentences of an object passes the object through here first, and texts
 * that are stored or logged never quote a command.
 *
 * Handlers could not replace addresses and URLs, because errors of other programs contain some that no handler knows about.
 */
import {
  create,
  type DescField,
  type DescMessage,
  fromJson,
  type JsonObject,
  type Message,
  ScalarType,
  toJson,
} from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import {
  DeclarationSchema,
  ExportResponseSchema,
  type ObjectDeclaration,
  ObjectDeclarationSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { GroupAssignedSchema, GroupSchema, ReleaseSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageSchema, ImageSourceSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { JobRunSchema, JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import { LogEntrySchema } from "#gen/api/blixard/v1/log_pb.ts";
import { type Span, SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { type Vm, VmSchema, type VmSpec, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeAssignedSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { hideCommands, hideInUrls } from "#control/secret/shown-texts.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { withNames } from "#model/access/node-names.ts";
import { hasRight, hasRole, type Principal } from "#model/access/principal.ts";
import type { ValueSources } from "#model/applied.ts";
import { HIDDEN_CREDENTIAL, hideCredentialsInText } from "#model/secret/credentials.ts";
import { mapCommandTexts } from "#model/command-texts.ts";
import { audienceOf } from "#wire/hidden-values.ts";
import type { ProjectDirectory } from "./call-project.ts";
import type { Call } from "./call.ts";

export interface Reader {
  readonly principal: Principal;
  /** The project of the request. It applies to messages that name no project. */
  readonly project: string | undefined;
  /** Undefined: this node has no copy of the store. */
  readonly directory: Pick<ProjectDirectory, "nodeAt" | "privateValuesOf"> | undefined;
}

/** Returns undefined if the answer is not filtered here. */
export function readerOf(call: Call | undefined, directory: Reader["directory"]): Reader | undefined {
  // A call that is forwarded is public here, and the server filters its answer. Nodes need the true values to run guests.
  if (call === undefined || call.rules.requiredRole === "public" || call.latestPrincipal.kind === "node")
    return undefined;
  return { principal: call.latestPrincipal, project: call.selection?.project, directory };
}

type Fields = Readonly<Record<string, unknown>>;

/** Says what applies inside a message. */
interface Place extends Reader {
  readonly hidesAddresses: boolean;
  /** The secret fields of a declaration only name secrets. */
  readonly isInDeclaration: boolean;
  /** An export has references in place of the credentials in commands. They only look like credentials. */
  readonly isInExport: boolean;
  /** The ID of the VM, group or job that the settings in the message belong to. */
  readonly holderId: string | undefined;
}

/** Users or guests have written these, or they are addresses of VMs. Clients send them back, so addresses must stay. */
const VERBATIM_FIELDS = new Set(["spec", "metadata", "assigned", "address", "hostAddress"]);
/** Addresses of nodes inside those fields. Clients cannot change them. */
const NODE_ADDRESS_FIELDS = new Set<DescField>([VolumeAssignedSchema.field.nodeAddresses]);
/** These texts inside those fields may quote the state of a VM. */
const QUOTING_FIELDS = new Set<DescField>([
  GroupAssignedSchema.field.problem,
  ReleaseSchema.field.message,
  JobRunSchema.field.message,
]);
const KERNEL_ARGUMENT_FIELDS = new Set<DescField>([ImageSchema.field.commandLine, ImageSourceSchema.field.commandLine]);
/** OpenTelemetry's names for a program and its arguments. */
const COMMAND_ATTRIBUTE = /^process\.(?:command|executable)/;

/** Nodes mask what guests print. */
function staysWhole(schema: DescMessage): boolean {
  return schema === LogEntrySchema || schema.file.name === "blixard/v1/guest" || schema.typeName.startsWith("google.");
}

const searchedMembers = new WeakMap<DescMessage, DescMessage["members"]>();

/** Leaves out numbers and times that everybody may read. */
function membersToSearch(schema: DescMessage): DescMessage["members"] {
  const mayHide = (field: DescField): boolean =>
    audienceOf(field) !== "viewers" ||
    (field.message ? !staysWhole(field.message) : field.scalar === ScalarType.STRING);
  return searchedMembers.getOrInsertComputed(schema, () =>
    staysWhole(schema) ? [] : schema.members.filter((member) => member.kind === "oneof" || mayHide(member)),
  );
}

function hidesAddresses(principal: Principal): boolean {
  return !hasRole(principal, "viewer") && !hasRight(principal, "nodes");
}

/** A handler has passed these through here for this caller, so the end of its call need not search them again. */
const shownTo = new WeakMap<Fields, Principal>();

/** Never changes the message, which may belong to the cache. Hiding twice gives the same result as hiding once. */
export function hideDetails<T>(schema: DescMessage, message: T, reader: Reader | undefined): T {
  if (reader === undefined) return message;
  const shown = hideInMessage(schema, message as Fields, {
    ...reader,
    hidesAddresses: hidesAddresses(reader.principal),
    isInDeclaration: false,
    isInExport: schema === ExportResponseSchema,
    holderId: undefined,
  });
  if (shown !== message) shownTo.set(shown, reader.principal);
  return shown as T;
}

export function hideErrorDetails(error: ConnectError, reader: Reader | undefined): ConnectError {
  if (reader === undefined) return error;
  const message = hideInText(error.rawMessage, { ...reader, hidesAddresses: hidesAddresses(reader.principal) });
  const given = error.findDetails(ErrorDetailSchema);
  const shown = given.map((detail) => hideDetails(ErrorDetailSchema, detail, reader));
  if (message === error.rawMessage && shown.every((detail, index) => detail === given[index])) return error;
  const details = shown.map((value) => ({ desc: ErrorDetailSchema, value }));
  return new ConnectError(message, error.code, error.metadata, details, error.cause);
}

/** Lists have thousands of messages, and few of them change. So this copies only those that do. */
function hideInMessage(schema: DescMessage, given: Fields, outer: Place): Fields {
  const members = membersToSearch(schema);
  if (members.length === 0 || shownTo.get(given) === outer.principal) return given;
  const place = enter(schema, given, outer);
  let shown = given;
  if (schema === ObjectDeclarationSchema) shown = hideInDeclaredSpec(given as ObjectDeclaration, place);
  if (schema === VmSpecSchema && !place.isInExport) shown = hideInSettings(create(VmSpecSchema, given), place);
  if (schema === SpanSchema) shown = hideInSpan(given as Span, place.principal);
  for (const member of members) {
    const value = shown[member.localName];
    if (value === undefined || value === "" || (Array.isArray(value) && value.length === 0)) continue;
    const next = member.kind === "field" ? hideInField(member, value, place) : hideInOneof(member.fields, value, place);
    if (next !== value) shown = { ...shown, [member.localName]: next };
  }
  return shown;
}

function enter(schema: DescMessage, message: Fields, outer: Place): Place {
  if (schema === DeclarationSchema) return { ...outer, hidesAddresses: false, isInDeclaration: true };
  const project = message["project"] ?? (message["metadata"] as Fields | undefined)?.["project"];
  const place = typeof project === "string" && project !== "" ? { ...outer, project } : outer;
  if (schema === VmSchema) return { ...place, holderId: (message as Vm).id };
  const ownsVms = schema === GroupSchema || schema === JobSchema;
  return ownsVms ? { ...place, holderId: (message as Partial<ObjectOf>).metadata?.id } : place;
}

/** The search for credentials is slow, and lists and watches send the same settings again and again. */
const shownSettings = new WeakMap<VmSpec, { readonly sources: ValueSources | undefined; readonly shown: VmSpec }>();

function hideInSettings(spec: VmSpec, { directory, holderId }: Place): VmSpec {
  if (holderId === undefined || directory === undefined) return hideCommands(spec, undefined);
  const stored = directory.privateValuesOf(holderId);
  // After a deletion, nobody knows any more which texts came from references.
  if (stored === undefined) return mapCommandTexts(hideCommands(spec, undefined), (text) => text && HIDDEN_CREDENTIAL);
  const { sources } = stored;
  const known = shownSettings.get(spec);
  if (known !== undefined && known.sources === sources) return known.shown;
  // Most answers are built without the variables, whose passwords a command may repeat.
  const environment = spec.environment.length > 0 ? spec.environment : [...stored.readVariables()];
  const shown = { ...hideCommands({ ...spec, environment }, sources), environment: spec.environment };
  shownSettings.set(spec, { sources, shown });
  return shown;
}

/** The spec is JSON here, and only its kind knows its fields. */
function hideInDeclaredSpec(declaration: ObjectDeclaration, place: Place): ObjectDeclaration {
  const schema = kindNamed(declaration.kind)?.specSchema;
  if (schema === undefined || declaration.spec === undefined) return declaration;
  const spec = fromJson(schema, declaration.spec, { ignoreUnknownFields: true });
  const shown = hideInMessage(schema, spec, place) as Message;
  return shown === spec ? declaration : { ...declaration, spec: toJson(schema, shown) as JsonObject };
}

function hideInSpan(span: Span, principal: Principal): Span {
  const named = span.attributes["blixard.project.name"]?.value;
  if (hasRole(principal, "operator", named?.case === "stringValue" ? named.value : undefined)) return span;
  const shown = Object.entries(span.attributes).filter(([name]) => !COMMAND_ATTRIBUTE.test(name));
  return { ...span, attributes: Object.fromEntries(shown) };
}

function hideInOneof(fields: readonly DescField[], oneof: unknown, place: Place): unknown {
  const chosen = oneof as { readonly case?: string; readonly value?: unknown };
  const field = fields.find(({ localName }) => localName === chosen.case);
  const value = field && hideInField(field, chosen.value, place);
  if (value === chosen.value) return oneof;
  return value === undefined ? { case: undefined } : { ...chosen, value };
}

function mayRead(field: DescField, { principal, project, isInDeclaration }: Place): boolean {
  const audience = audienceOf(field);
  if (audience === "viewers") return !(NODE_ADDRESS_FIELDS.has(field) && hidesAddresses(principal));
  return (audience === "operators" || isInDeclaration) && hasRole(principal, "operator", project);
}

function hideInField(field: DescField, value: unknown, outer: Place): unknown {
  if (!mayRead(field, outer)) return (create(field.parent) as Fields)[field.localName];
  const { message: schema, scalar, fieldKind } = field;
  if ((schema === undefined && scalar !== ScalarType.STRING) || audienceOf(field) === "nobody") return value;
  if (KERNEL_ARGUMENT_FIELDS.has(field)) return hideCredentialsInText(value as string);
  let place = outer;
  if (QUOTING_FIELDS.has(field)) place = { ...outer, hidesAddresses: hidesAddresses(outer.principal) };
  else if (outer.hidesAddresses && VERBATIM_FIELDS.has(field.localName)) place = { ...outer, hidesAddresses: false };
  const hide = (item: unknown): unknown =>
    schema === undefined ? hideInText(item as string, place) : hideInMessage(schema, item as Fields, place);
  if (fieldKind !== "list" && fieldKind !== "map") return hide(value);
  const items: readonly unknown[] = Object.values(value as object);
  const shown = items.map(hide);
  if (shown.every((item, index) => item === items[index])) return value;
  if (fieldKind === "list") return shown;
  return Object.fromEntries(Object.keys(value as Fields).map((key, index) => [key, shown[index]]));
}

function hideInText(text: string, place: Pick<Place, "directory" | "hidesAddresses">): string {
  const shown = hideInUrls(text);
  return place.hidesAddresses && place.directory !== undefined ? withNames(shown, place.directory) : shown;
}
