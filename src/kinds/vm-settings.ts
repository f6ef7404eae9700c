/**
 * The settings of VMs in an object that creates VMs, such as a group. Pure.
 *
 *   spec.vm: only what the user gave ──pinVm──► complete, with its image and its secrets ──newVmOf──► a VM's admission
 *
 * The spec has no defaults, because a template decides many of them.
 */
import { type Message, toBinary } from "@bufbuild/protobuf";
import { type VmSpec as VmSpecMessage, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { type Power, powersOfVm } from "#model/access/host-access.ts";
import { withoutContent } from "#model/vm/vm-files.ts";
import { furtherImagesOf, imageCandidates, type NamedVersion } from "#model/image/image.ts";
import { checkFitsTemplate } from "#model/image/template.ts";
import { fitToImage, imageNameOf, parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { describe, invalid, InvalidFieldError, keyOfPair } from "#model/names.ts";
import { findImageVersion, type ImageVersions } from "#model/image/image-versions.ts";
import { imageNotFound, templateNotFound } from "#model/not-found.ts";
import { qualifiedName, SHARED } from "#model/project.ts";
import { NO_SECRETS, secretNamesOf } from "#model/secret/vm-secrets.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { textField } from "#model/vm/vm-field-kinds.ts";
import {
  requestFieldName,
  vmFieldEntries,
  type VmFieldName,
  vmFields,
  type VmSpecValues,
} from "#model/vm/vm-fields.ts";
import { fixedAddressOf, fixedPortsOf, portsFieldOf } from "#model/vm/vm-network.ts";
import { isAbsent, secretFields, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { checkVariables, differingFields } from "#model/vm/vm-update.ts";
import { vmSpecFromMessage, vmSpecInputFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import type { FixedVmFields, Kind, KindView, ObjectOf, PinnedVm, Use } from "./kind.ts";
import { useOfSecret } from "./declared/secret/secret.ts";
import { pinSecrets } from "./declared/secret/vm-secrets.ts";
import { carryMarks, parseCredentialMarks } from "#model/secret/credential-marks.ts";
import { withoutItemsOfRemoved } from "#model/vm/vm-programs.ts";
import { pinPrograms } from "#model/image/program-images.ts";
import { requireArchives } from "#model/image/file-archives.ts";

/** An object keeps several copies of its settings, and must fit into one transaction together with its answer. */
export const MAXIMUM_SETTINGS_BYTES = 96 * 1024;

/** The names of its VMs also have a number and a suffix, and at most 63 characters. */
export const MAXIMUM_OWNER_NAME_LENGTH = 48;

export type GivenVm = Partial<VmSpecValues>;

export const templateField = textField({
  title: "Template",
  summary: "Template whose guest the VMs continue, instead of an image",
  placeholder: "TEMPLATE",
  maximumLength: 63,
  expectation: "the name of a template",
});

const USE_A_VOLUME = "These VMs are replaced, and their disks end with them. Keep data on a volume.";

/** No VM that the cluster creates and deletes by itself can choose these. */
export const sharedFixed: FixedVmFields = {
  labels: { hint: "Use the labels of the object itself. Its VMs get them." },
  rootDisk: { value: "ephemeral", hint: USE_A_VOLUME },
  diskCopies: { value: 1, hint: USE_A_VOLUME },
  acceptDiskLoss: { hint: USE_A_VOLUME },
  onNodeLoss: { hint: "Leave it out. The cluster decides what happens to these VMs." },
  protect: { hint: "Leave it out. The cluster must be able to delete these VMs." },
  lifetimeMs: { hint: "Leave it out. The cluster deletes these VMs when they are no longer needed." },
};

export function vmOf(spec: Message | undefined): VmSpecMessage | undefined {
  return (spec as { readonly vm?: VmSpecMessage } | undefined)?.vm;
}

export function templateOf(spec: Message | undefined): string {
  return (spec as { readonly template?: string } | undefined)?.template ?? "";
}

/** Returns the fields that are not absent. A limit that was removed is undefined. @throws BlixardError INVALID_ARGUMENT */
export function readGivenVm(vm: VmSpecMessage | undefined): GivenVm {
  const input = vmSpecInputFromMessage(vm);
  const given = vmFieldEntries.filter(([name]) => !isAbsent(input, name));
  return {
    ...Object.fromEntries(given.map(([name, { parse }]) => [name, parse(input[name], pathOfField(name))])),
    ...parseCredentialMarks(input.credentialMarks, "spec.vm.credentialMarks"),
  };
}

/** Returns `spec.vm` in its canonical form. @throws BlixardError INVALID_ARGUMENT */
export function parseVmSettings({ name: noun, vm: rules }: Kind, spec: Message | undefined): VmSpecMessage {
  const given = readGivenVm(vmOf(spec));
  if (given.image === undefined && templateOf(spec) === "")
    throw invalid("spec.vm.image", `a ${noun} needs an image or a template`, "`blixard image list` shows all images.");
  withPathsOfObject(() => {
    imageNameOf({ spec: given, template: templateOf(spec) });
    checkVariables(given.environment ?? []);
  });
  for (const [name, { title }] of vmFieldEntries) {
    const fixed = rules?.fixed[name];
    if (fixed !== undefined && given[name] && given[name] !== fixed.value)
      throw invalid(pathOfField(name), `a ${noun} cannot choose "${title}" for its VMs`, fixed.hint);
  }
  const kept = given.disks?.find(({ kind }) => kind === "persistent");
  if (kept !== undefined) throw invalid("spec.vm.disks", `disk "${kept.name}" cannot be persistent`, USE_A_VOLUME);
  // Another order of the variables must not replace the VMs.
  return vmSpecToMessage({ ...given, environment: given.environment?.toSorted() });
}

/** @throws BlixardError INVALID_ARGUMENT if a value can belong to one VM only */
export function refuseSingleValues(vm: VmSpecMessage | undefined): void {
  const { network } = readGivenVm(vm);
  if (network === undefined) return;
  const refuse = (field: string, what: string, hint: string): never => {
    throw invalid(pathInObject(field), `${what} can belong to one VM only`, hint);
  };
  const [port] = fixedPortsOf(network);
  if (port !== undefined) {
    const hint = "Put the VMs in a private network, and publish the port with a service that selects them.";
    refuse(portsFieldOf(network), `host port ${port.hostPort}`, hint);
  }
  if (fixedAddressOf(network) !== undefined)
    refuse("spec.network.private.address", "a fixed address", "Leave it out. A service gives the VMs one address.");
  if (network.kind === "bridge" && network.macAddress !== undefined)
    refuse("spec.network.bridge.macAddress", "a MAC address", "Leave it out. Each VM gets its own.");
}

export function changedVmFields(before: Message | undefined, after: Message | undefined): readonly VmFieldName[] {
  return differingFields(readGivenVm(vmOf(before)), readGivenVm(vmOf(after)));
}

/** Returns whether the request has a setting that a VM only gets when it starts. */
export function namesStartSetting(spec: Message | undefined): boolean {
  const given = readGivenVm(vmOf(spec));
  return templateOf(spec) !== "" || vmFieldEntries.some(([name, { change }]) => name in given && change !== "at-once");
}

/** An update adds to these fields, item by item. */
const itemsOfField: Partial<Record<VmFieldName, (vm: GivenVm) => readonly (readonly [string, unknown])[]>> = {
  environment: ({ environment = [] }) => environment.map((text) => [keyOfPair(text), text]),
  secrets: ({ secrets = {} }) => Object.entries(secrets),
  files: ({ files = [] }) => files.map((mount) => [mount.path, mount]),
  volumes: ({ volumes = [] }) => [...Map.groupBy(volumes, (text) => splitVolume(text).name)],
  programs: ({ programs = [] }) => programs.map((program) => [program.name, program]),
  disks: ({ disks = [] }) => disks.map((disk) => [disk.name, disk]),
};

/**
 * Returns `spec.vm` after an update. A template replaces the image.
 * @param resets each names a field, as in `vm.memoryBytes`, or one of its items, as in `vm.environment.DEBUG`
 * @throws BlixardError INVALID_ARGUMENT
 */
export function mergeVmSettings(current: Message, changes: Message | undefined, resets: readonly string[]) {
  const [before, given] = [readGivenVm(vmOf(current)), readGivenVm(vmOf(changes))];
  withPathsOfObject(() => checkVariables(given.environment ?? []));
  const unused = new Set(resets);
  const merged = vmFieldEntries.map(([name]) => {
    const path = `vm.${requestFieldName(name)}`;
    const isReset = unused.delete(path) || (name === "image" && templateOf(changes) !== "");
    const itemsOf = itemsOfField[name];
    if (isReset || itemsOf === undefined) return [name, isReset || name in given ? given[name] : before[name]];
    const items = new Map([...itemsOf(before).filter(([key]) => !unused.delete(`${path}.${key}`)), ...itemsOf(given)]);
    return [name, name === "secrets" ? Object.fromEntries(items) : [...items.values()].flat()];
  });
  const [unknown] = unused;
  const after = withoutItemsOfRemoved(before, Object.fromEntries(merged) as GivenVm);
  if (unknown === undefined) return vmSpecToMessage({ ...after, ...carryMarks(after, before, given) });
  throw invalid("resetFields", `there is no setting ${describe(unknown)}`, "Remove only what the object has.");
}

/** Its VMs have the labels of the object, and one that names it. @throws BlixardError INVALID_ARGUMENT */
export function labelsOfVms({ name: key }: Pick<Kind, "name">, { metadata }: ObjectOf): Record<string, string> {
  const { labels, name } = metadata;
  if ((labels[key] ?? name) === name) return { ...vmFields.labels.parse({ ...labels, [key]: name }, "labels") };
  throw invalid("labels", `the VMs of this ${key} get the label ${key}=${name}`, "Use another key.");
}

/** Completes the settings with the image and the secrets of this moment. @throws BlixardError to refuse the request */
export function pinVm(kind: Kind, object: ObjectOf, view: KindView): PinnedVm {
  const { project } = object.metadata;
  const template = templateOf(object.spec);
  const fixed = Object.entries(kind.vm?.fixed ?? {}).map(([name, { value }]) => [name, value] as const);
  const spec = { ...readGivenVm(vmOf(object.spec)), ...Object.fromEntries(fixed), labels: labelsOfVms(kind, object) };
  return withPathsOfObject(() => {
    const name = imageNameOf({ spec, template });
    const [own, shared] = imageCandidates({ project, name });
    const isExpected = view.isImageExpected?.(project, name) === true;
    const image = isExpected ? undefined : (view.images.get(own) ?? view.images.get(shared))?.value;
    if (image === undefined && !isExpected)
      throw template === "" ? imageNotFound(name, "spec.image") : templateNotFound(name, "template");
    const values = pinPrograms(view, project, parseNewVmSpec({ spec, template }, image));
    requireArchives(view, project, values);
    if (image !== undefined) checkFitsTemplate(values, image);
    const { imageDigest, isImageShared } = fitToImage(values, image);
    const secretVersions = pinSecrets(view, project, values) ?? {};
    return { vm: requireSmall(vmSpecToMessage(values)), template, imageDigest, isImageShared, secretVersions };
  });
}

function requireSmall(vm: VmSpecMessage): VmSpecMessage {
  const { length } = toBinary(VmSpecSchema, vm);
  if (length <= MAXIMUM_SETTINGS_BYTES) return vm;
  const hint = `Use at most ${approximateSize(MAXIMUM_SETTINGS_BYTES)}. Put large data into the image, or into a secret.`;
  throw invalid("spec", `the settings of the VMs have ${approximateSize(length)}`, hint);
}

/** Returns the part of a request for a VM that follows from the settings. */
export function newVmOf({
  vm,
  secretVersions,
  isImageShared,
  imageDigest,
}: PinnedVm): { readonly spec: VmSpecInput } & Pick<PinnedVm, "secretVersions" | "isImageShared" | "imageDigest"> {
  return { spec: vmSpecInputFromMessage(vm), secretVersions, isImageShared, imageDigest };
}

/** Returns the qualified name of the image or template. */
export function imageOfPinned(project: string, { vm, isImageShared }: PinnedVm): string {
  return qualifiedName({ project: isImageShared ? SHARED : project, name: vm?.image ?? "" });
}

/** Also returns the images of further programs, and the archives of files. */
export function allImagesOfPinned(project: string, pinned: PinnedVm): readonly NamedVersion[] {
  return [{ name: imageOfPinned(project, pinned), digest: pinned.imageDigest }, ...furtherImagesOf(project, pinned.vm)];
}

/** It leaves out volumes, because the only user of a volume is the VM to which it is attached. */
export function usesOfVm(vm: VmSpecMessage | undefined): readonly Use[] {
  const network = vm?.network?.kind;
  const networks = network?.case === "private" ? [network.value.network] : [];
  return [
    ...networks.map((name) => ({ kind: "network", name, field: "spec.vm.network" })),
    ...secretNamesOf(vm ?? NO_SECRETS).map((name) => useOfSecret(name, "spec.vm.secrets")),
  ];
}

export function powersOfPinned({ vm }: PinnedVm): readonly Power[] {
  const powers = vm === undefined ? [] : powersOfVm(vmSpecFromMessage(vm));
  return powers.map((power) => ({ ...power, field: pathInObject(power.field) }));
}

/** Answers omit the same fields as those about a VM. */
export function vmWithoutSecrets(vm: VmSpecMessage): VmSpecMessage {
  const empty: Readonly<Record<string, unknown>> = vmSpecToMessage({});
  const emptied = Object.fromEntries(secretFields.map(requestFieldName).map((name) => [name, empty[name]]));
  return { ...vm, ...emptied, files: vm.files.map(withoutContent) };
}

function pathOfField(name: VmFieldName): string {
  return `spec.vm.${requestFieldName(name)}`;
}

function pathInObject(field: string): string {
  return field === "template" ? "spec.template" : field.replace(/^spec\b/, "spec.vm");
}

/** The rules of VMs name the fields of a request for a VM. */
function withPathsOfObject<T>(check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof BlixardError) || error.field === undefined) throw error;
    const { code, message, hint = "" } = error;
    const field = pathInObject(error.field);
    throw error instanceof InvalidFieldError
      ? invalid(field, error.problem, hint)
      : new BlixardError(code, message.replace(`${error.field}:`, `${field}:`), { field, hint });
  }
}

/** Returns the version of the image that the settings have pinned, if it and those of further programs still exist. */
export function findPinnedImage(view: ImageVersions, project: string, pinned: PinnedVm) {
  const found = allImagesOfPinned(project, pinned).map(({ name, digest }) => findImageVersion(view, name, digest));
  return found.includes(undefined) ? undefined : found[0];
}
