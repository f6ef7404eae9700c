/**
 * A kind of object, such as a project, is declared once with `defineKind`. Everything else follows from `allKinds`: its
 * keys, the cache, its service, commands, completion, a page in the console, and delivery to nodes. The API's message is
 * also the model and the stored value, so a kind needs no codec. `proto/blixard/v1/object.proto` describes its parts, and
 * CONTRIBUTING.md has the checklist.
 *
 * A declaration is pure. Its functions see the cluster through `KindView`, and never change their arguments.
 */
import {
  type DescField,
  type DescMessage,
  type DescMethod,
  type DescService,
  getOption,
  type Message,
  type MessageInitShape,
} from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";
import { secret } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { NotifierStatus } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Change, Metadata, ObjectReference } from "#gen/api/blixard/v1/object_pb.ts";
import type { VmSpec } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Power } from "#model/access/host-access.ts";
import type { WebCertificate } from "#model/certificate/web-certificate.ts";
import { DEFAULT_PROJECT, withCommandsIn } from "#model/project.ts";
import type { Holdings, Usage } from "#model/quota.ts";
import type { Node } from "#model/cluster/node.ts";
import type { SecretVersions } from "#model/secret/vm-secrets.ts";
import type { Vm } from "#model/vm/vm.ts";
import type {
  ChoiceField,
  DurationField,
  FlagField,
  IntegerField,
  SizeField,
  TermsField,
  TextField,
  WordsField,
} from "#model/vm/vm-field-kinds.ts";
import type { VmFieldName, VmSpecValues } from "#model/vm/vm-fields.ts";
import type { ImageManifest } from "#model/image/image.ts";
import type { BackupView } from "./backup-view.ts";
import type { SecretPurpose } from "#model/secret/secret-value.ts";

export interface KindMessage extends Message {
  metadata?: Metadata | undefined;
  spec?: Message | undefined;
  assigned?: Message | undefined;
  status?: Message | undefined;
}

export type SpecOf<T extends KindMessage> = NonNullable<T["spec"]>;
/** An object that was accepted, so it has metadata and a spec. */
export type ObjectOf<T extends KindMessage = KindMessage> = T & { metadata: Metadata; spec: SpecOf<T> };
type InitOf<Part> = MessageInitShape<GenMessage<Extract<Part, Message>>>;
type FieldName<T extends KindMessage> = Exclude<keyof SpecOf<T>, keyof Message | "vm">;

/**
 * In the spec's message, an integer is a `uint32`, a size a `uint64`, a duration a `Duration`, a flag a `bool`, a text
 * or choice a `string`, and terms or words a `repeated string`. An `optional` field may stay absent.
 */
export type Field =
  | IntegerField
  | SizeField
  | DurationField
  | FlagField
  | TextField
  | ChoiceField
  | TermsField
  | WordsField;

/** This replaces the project of a deleted object that can still be restored. No request can name it. */
export const TRASH = ".trash";

/** The name of the kind whose objects contain all others. */
export const PROJECT_KIND = "project";

export interface ObjectName {
  readonly kind: string;
  readonly project: string;
  readonly name: string;
}

/** An object in the same project, which must exist and cannot be deleted while it is used. */
export interface Use {
  readonly kind: string;
  readonly name: string;
  /** The field of the request that names it, for errors: `spec.network`. */
  readonly field: string;
}

/** A value that only one object or VM in the cluster may have, unless it has parts. `claims.ts` has the rule. */
export interface Claim {
  /** Among what the value is unique, for example `host-port` or `address of <ID of a network>`. */
  readonly scope: string;
  readonly value: string;
  /** Others can hold other parts of the value, such as a port at another address. All claims of a scope have one, or none. */
  readonly part?: string;
  /** Holders that give the same word, such as their project, share a part. */
  readonly sharedBy?: string | undefined;
  /** Errors name the claim like this: "port 8080". */
  readonly description: string;
  /** Errors name this field of the request. */
  readonly field?: string;
  readonly hint?: string;
}

/** Complete settings from which the leader creates VMs. `pinVm` makes them. */
export interface PinnedVm {
  readonly vm?: VmSpec | undefined;
  readonly template: string;
  readonly imageDigest: string;
  readonly isImageShared: boolean;
  readonly secretVersions: SecretVersions;
}

/** The kind decides these settings of its VMs. Without a value, they have their default. Others are refused with the hint. */
export type FixedVmFields = {
  readonly [Name in VmFieldName]?: { readonly value?: VmSpecValues[Name]; readonly hint: string };
};

export interface AssignRequest<T extends KindMessage> {
  /** Undefined: the object is new. */
  readonly before: ObjectOf<T> | undefined;
  /** The request has the whole spec, or a setting that VMs get when they start. Its value may be the stored one. */
  readonly restatesVm: boolean;
  /** An apply changes the object, so the spec is complete. */
  readonly isApplied?: boolean | undefined;
  readonly returnsTo?: EarlierVersion | undefined;
}

/** An apply that goes back gives an object the version that it had. That of a secret has only its number. */
export interface EarlierVersion extends PinnedVm {
  readonly number: number;
  /** See `GroupAssigned.isCountDeclared`. */
  readonly isCountDeclared?: boolean;
}

/** Declarations of kinds read the cluster through this view. The watch cache implements it. */
export interface KindView {
  object<T extends KindMessage>(kind: Kind<T>, project: string, name: string): ObjectOf<T> | undefined;
  objectById<T extends KindMessage>(kind: Kind<T>, id: string): ObjectOf<T> | undefined;
  /**
   * Returns the objects in the order of their paths (`pathOf`). Read it before the next `await`.
   * @param range `after`: a path. Default: all objects of all projects
   */
  objects<T extends KindMessage>(
    kind: Kind<T>,
    range?: { readonly project?: string | undefined; readonly after?: string | undefined },
  ): IteratorObject<ObjectOf<T>>;
  /** Returns the objects with this `indexKey`, in any order. */
  objectsWithKey<T extends KindMessage>(kind: Kind<T>, key: string): Iterable<ObjectOf<T>>;
  /** Returns the sum of their `sizeOf`. */
  sizeWithKey(kind: Kind, key: string): number;
  /** Returns the VMs in private networks that have this one of the `keysOfLabels`. */
  vmIdsWithKey(key: string): ReadonlySet<string>;
  /** Objects and VMs that use the object, by their ID. */
  usersOf(used: ObjectName): ReadonlyMap<string, ObjectReference>;
  /** Returns the holder of each value in the scope. */
  claims(scope: string): ReadonlyMap<string, ObjectReference>;
  /** The cluster does not choose these addresses, because the same apply fixes them: see `reservationOf`. */
  readonly reservedAddresses?: ReadonlySet<string> | undefined;
  vm(vmId: string): Vm | undefined;
  /** Has the images and templates by their qualified names. */
  readonly images: ReadonlyMap<string, { readonly value: ImageManifest }>;
  /** Has the versions that newer ones have replaced, by `versionKey`. */
  readonly earlierImages: ReadonlyMap<string, { readonly value: ImageManifest }>;
  /** An apply plans its objects before it has imported their images. */
  readonly isImageExpected?: ((project: string, name: string) => boolean) | undefined;
  /** Returns the VMs of a group or a job, also those that are being deleted. */
  vmsOwnedBy(ownerId: string): readonly Vm[];
  /** Returns the usage that counts towards the quotas of the project. */
  usageOf(project: string): Usage;
  holdingOf(project: string, holding: keyof Holdings): number;
  node(nodeId: string): Node | undefined;
  nodes(): readonly Node[];
  allocation(nodeId: string): { readonly diskBytes: number };
  /** Returns the VMs in the order of their names, from the first name after `after`. */
  vmsByName(project: string, after?: string): IteratorObject<Vm>;
  readonly backups: BackupView;
  /** Says how the deliveries of each notifier go, by its ID. */
  readonly notifierStatuses: ReadonlyMap<string, NotifierStatus>;
  /**
   * Declarations also run in browsers, so they cannot import the cryptography that this needs.
   * @throws BlixardError INVALID_ARGUMENT
   */
  readCertificate(chainPem: string, keyPem: string): WebCertificate;
  /** Returns a new random password. */
  generateSecret(): string;
}

/** A copy would not do, because the properties of a view may be getters. */
export function overrideView<View extends KindView>(view: View, own: Partial<NoInfer<View>>): View {
  const { objects } = own;
  // The index knows only the stored objects.
  const scanned: Partial<KindView> | undefined = objects && {
    objectsWithKey: (kind, key) => objects(kind).filter((object) => kind.indexKey?.(object) === key),
    sizeWithKey: (kind, key) =>
      objects(kind).reduce((sum, each) => sum + (kind.indexKey?.(each) === key ? (kind.sizeOf?.(each) ?? 0) : 0), 0),
  };
  return Object.create(view, {
    ...Object.getOwnPropertyDescriptors(scanned ?? {}),
    ...Object.getOwnPropertyDescriptors(own),
  }) as View;
}

/**
 * A group is named after an object of a delivered kind in the same project, or after a node. A node needs the groups that
 * its VMs use, and its own.
 */
export type DeliveryGroup = Pick<ObjectName, "kind" | "name"> | { readonly nodeId: string };

interface KindRules<T extends KindMessage> {
  /** A part of its keys, and the noun of its commands: one lower-case word, or two with a hyphen (`nounOf`). */
  readonly name: string;
  readonly plural: string;
  /** Describes the objects for the help and the console, as a phrase in lower case. */
  readonly summary: string;
  /** The name and the options of a typical `create`, as words. The help and the contract test use it. */
  readonly example: readonly [name: string, ...options: string[]];
  /** The help of `create` shows these instead of `example`. */
  readonly examples?: Readonly<Record<string, string>>;
  readonly schema: GenMessage<T>;
  readonly service: DescService;
  /**
   * Rules about several fields, after each field has been parsed. Returns the spec in its canonical form.
   * @throws BlixardError INVALID_ARGUMENT
   */
  normalize?(spec: SpecOf<T>): SpecOf<T>;
  /** Returns the spec of a file with what the cluster has changed by itself since, which an apply must not take back. */
  carryOver?(before: SpecOf<T>, declared: SpecOf<T>): SpecOf<T>;
  /** A request that changes only these fields does not become the `LastWriter`, so the object can still be rolled back. */
  readonly scalingFields?: readonly string[];
  /** `objectsWithKey` finds the object by this text. */
  indexKey?(object: ObjectOf<T>): string;
  /** `sizeWithKey` sums this. */
  sizeOf?(object: ObjectOf<T>): number;
  /** A recovery without the cluster's key has emptied the secret fields. This removes what is useless without them. */
  afterKeyLoss?(object: ObjectOf<T>): ObjectOf<T>;
  /** These secret fields can name a secret of this purpose instead of a value: see `secret-references.ts`. */
  readonly secretPurposes?: Readonly<Record<string, SecretPurpose>>;
  /**
   * The object's project is used without being named here.
   * @param assigned may still use what the spec no longer names. Absent: only the uses of the spec are wanted
   */
  uses?(spec: SpecOf<T>, assigned?: T["assigned"]): readonly Use[];
  /** The spec has `VmSpec vm` and the field `template`. `vm-settings.ts` has what follows from that. */
  readonly vm?: {
    readonly fixed: FixedVmFields;
    /** Returns the settings from which VMs may still be created, newest first. What they use cannot be deleted. */
    pinned(object: ObjectOf<T>): readonly PinnedVm[];
    /** Returns how many VMs it may have without another request. Absent: one. */
    largestCount?(object: ObjectOf<T>): number;
  };
  /** Returns what the object takes from the hosts. A caller needs the rights for the powers that its request adds. */
  powers?(spec: SpecOf<T>): readonly Power[];
  /**
   * The field by which a change endangers backups, if any. It needs the right `delete-backups`, and so does deleting an
   * object of this kind.
   */
  weakensBackups?(before: SpecOf<T>, after: SpecOf<T>): string | undefined;
  /** Checks a new or changed object against those that it uses. @throws BlixardError to refuse the request */
  validate?(object: ObjectOf<T>, view: KindView): void;
  /**
   * Chooses the part `assigned`, for a creation and for each update, in which `object` has the earlier choice. What it
   * uses exists in the view. If another request claims the same value first, it is called again with a newer view.
   * @throws BlixardError to refuse the request
   */
  assign?(object: ObjectOf<T>, view: KindView, request: AssignRequest<T>): InitOf<T["assigned"]>;
  claims?(object: ObjectOf<T>): readonly Claim[];
  /** Returns what a change takes away from the object's users. It is refused while one of them has such a claim. */
  withdraws?(before: ObjectOf<T>, after: ObjectOf<T>, view: KindView): readonly Claim[];
  /** Returns whether a change was checked against the other objects of its kind. It is planned again if one has changed. */
  readsOthers?(before: ObjectOf<T>, after: ObjectOf<T>): boolean;
  /** Returns the spec without the unique values that users choose. An apply needs it to swap them between objects. */
  withoutClaims?(spec: SpecOf<T>): SpecOf<T>;
  /**
   * Returns what remains of an object that a user deletes: nothing, or an object in the project `TRASH`.
   * @throws BlixardError to refuse the request
   */
  remains?(object: ObjectOf<T>, change: Change, view: KindView): ObjectOf<T> | undefined;
  /** Computes the part `status` for get, list and watch. */
  status?(object: ObjectOf<T>, view: KindView, nowMs: number): InitOf<T["status"]>;
  /** Columns of lists, after the name. If a text begins with the name of a VM, `vm` makes that a link in the console. */
  readonly columns: readonly {
    readonly title: string;
    text(object: ObjectOf<T>): string;
    vm?(object: ObjectOf<T>): string | undefined;
  }[];
  /** More lines for `get` and the console, each with its title. Only the first line of a list needs one. */
  details?(object: ObjectOf<T>): readonly (readonly [title: string, text: string, vm?: string])[];
  /** Describes the object's state in sentences, for `blixard explain`. */
  explain?(object: ObjectOf<T>): string;
  /**
   * Lists what is wrong or probably not intended, usually from the status. Users see it after a change, in the details,
   * and among the problems of the console. Write whole sentences. `defineKind` adds the project to their commands.
   */
  warnings?(object: ObjectOf<T>): readonly string[];
  /** Says whether an object with warnings does not do its work at all. Such problems come first. */
  isFailing?(object: ObjectOf<T>): boolean;
  /** Nodes get the object, without its status, if they need one of its groups. */
  readonly delivery?: {
    groups(object: ObjectOf<T>, view: KindView): readonly DeliveryGroup[];
    /** Returns what nodes get of the object. Default: all of it. */
    partOf?(object: ObjectOf<T>): T;
    /** If true, every node needs these groups. */
    isEverywhere?(object: ObjectOf<T>): boolean;
    /** A node does not need the object just because a VM uses it, and gets no facts about other nodes with it. */
    readonly ignoresUsers?: true;
    /** Where the object is needed everywhere, every node also exports telemetry of its project. */
    readonly makesTelemetry?: true;
  };
}

export interface KindDeclaration<T extends KindMessage> extends KindRules<T> {
  /** Every field of the spec, with its limits, default and description. */
  readonly fields: { readonly [Name in FieldName<T>]-?: Field };
  readonly required?: readonly FieldName<T>[];
  /** The others are decided when the object is created. */
  readonly changeable?: readonly FieldName<T>[];
}

export interface SpecField {
  /** Its property in the spec, which is also its name in JSON. */
  readonly name: string;
  readonly field: Field;
  readonly descriptor: DescField;
  readonly isRequired: boolean;
  readonly isChangeable: boolean;
  /** It has the option `secret` in the proto file. */
  readonly isSecret: boolean;
}

const verbs = ["create", "get", "list", "watch", "update", "delete"] as const;
export type Verb = (typeof verbs)[number];

export interface Kind<T extends KindMessage = KindMessage> extends KindRules<T> {
  readonly specSchema: DescMessage;
  readonly fields: readonly SpecField[];
  readonly methods: Readonly<Record<Verb, DescMethod>>;
}

/** @throws Error if the proto file does not follow the conventions */
export function defineKind<T extends KindMessage>(declaration: KindDeclaration<T>): Kind<T> {
  const { fields, required = [], changeable = [], ...rules } = declaration;
  const missing = (what: string): never => {
    throw new Error(`the kind ${rules.name} has no ${what}`);
  };
  const specSchema = rules.schema.fields.find(({ name }) => name === "spec")?.message ?? missing("spec");
  const descriptorOf = (name: string): DescField => specSchema.field[name] ?? missing(`field ${name}`);
  const methodOf = (verb: Verb): DescMethod =>
    rules.service.methods.find(({ localName }) => localName.startsWith(verb)) ?? missing(`method to ${verb}`);
  return {
    ...rules,
    warnings(object) {
      const { project, secretReferences } = object.metadata;
      const outdated = secretReferences.flatMap(({ secret: name, version, problem }) =>
        problem === "" ? [] : `It keeps version ${version} of secret ${name}, and cannot use the newest: ${problem}.`,
      );
      const texts = [...(rules.warnings?.(object) ?? []), ...outdated];
      return texts.map((text) => withCommandsIn(project, text));
    },
    specSchema,
    fields: Object.entries<Field>(fields).map(([name, field]) => ({
      name,
      field,
      descriptor: descriptorOf(name),
      isRequired: required.includes(name as FieldName<T>),
      isChangeable: changeable.includes(name as FieldName<T>),
      isSecret: getOption(descriptorOf(name), secret),
    })),
    methods: Object.fromEntries(verbs.map((verb) => [verb, methodOf(verb)])) as Kind["methods"],
  };
}

interface DerivedFact<T> {
  readonly group: ObjectName;
  readonly message: T;
  /** If true, every node needs the whole group. */
  readonly isEverywhere?: boolean;
}

/** Facts about VMs or nodes that nodes get like objects, but that are not stored. Each has the ID of its VM or node. */
export interface DerivedKind<T extends Message = Message> {
  readonly name: string;
  readonly schema: GenMessage<T>;
  /** Called when the VM, its node or what it uses changes. Undefined: there is nothing to deliver about this VM. */
  derive?(vm: Vm, view: KindView): DerivedFact<T> | undefined;
  /** Replaces `derive`, and is called when the node changes. Every node that needs any group gets the result. */
  deriveFromNode?(node: Node): T | undefined;
  /** Replaces `derive`, and is called when a delivered object changes. Every node gets the result, with the object's ID. */
  deriveFromObject?(object: ObjectOf): T | undefined;
  /** Every node gets the results of `deriveFromNode`, even if it needs no group. */
  readonly isEverywhere?: true;
}

/** A project is not in another project, but belongs to itself. */
export function isProjectKind({ name }: Pick<Kind, "name">): boolean {
  return name === PROJECT_KIND;
}

/** The default project always exists. */
export function isDefaultProject({ kind, name }: Pick<ObjectName, "kind" | "name">): boolean {
  return kind === PROJECT_KIND && name === DEFAULT_PROJECT;
}

/** Returns the name or the plural of a kind as texts and commands write it: `backup target`. */
export function nounOf(kindName: string): string {
  return kindName.replace("-", " ");
}

/** `kind/project/name`. It identifies an object as long as it exists. */
export function pathOf({ kind, project, name }: ObjectName): string {
  return `${kind}/${project}/${name}`;
}

export function nameOf(kind: Pick<Kind, "name">, { metadata }: ObjectOf): ObjectName {
  return { kind: kind.name, project: metadata.project, name: metadata.name };
}
