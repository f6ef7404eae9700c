/** Declares what a project has, so that an apply changes nothing, and creates the same on another cluster. Pure. */
import { create } from "@bufbuild/protobuf";
import { type Declaration, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { isDefaultProject, type Kind, nameOf, type ObjectName, type ObjectOf, type SpecField } from "#kinds/kind.ts";
import { type FieldValue, isSet, readField } from "#kinds/spec.ts";
import { describePrincipal, type Principal } from "#model/access/principal.ts";
import { type ImageManifest, imageOfVm } from "#model/image/image.ts";
import { templateFields } from "#model/image/template.ts";
import { parseNewVmSpec } from "#model/image/vm-from-image.ts";
import { keyOfPair } from "#model/names.ts";
import type { VmIntent, VmSpec } from "#model/vm/vm.ts";
import type { VmFieldName } from "#model/vm/vm-fields.ts";
import { withoutContent } from "#model/vm/vm-files.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import { decideVmSpec, parseVmSpecValues } from "#model/vm/vm-spec.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { referencesIn } from "#kinds/secret-references.ts";
import { type GivenVm, readGivenVm, templateOf, vmOf } from "#kinds/vm-settings.ts";
import { escapeReferences, exportVariableOf, type ValueSources } from "#model/applied.ts";
import { lookUpImage } from "#store/cache/find.ts";
import { declareObject } from "./plan-objects.ts";
import { hideCommands } from "../secret/shown-texts.ts";
import { isPlain } from "./variables.ts";
import { volumeKind } from "#kinds/declared/volume.ts";

/**
 * The reader's apply sends the variables and files that the export names to the project. So nobody else may choose those
 * names: they are the reader's own, or have a form that no other secret has.
 */
export async function exportProject(
  view: StoreView,
  project: string,
  reader: Principal,
  turns: Turns,
): Promise<readonly Declaration[]> {
  const vms = view.vmsByName(project).map(({ intent }) => ({ ...intent, ...wantedSettings(intent) }));
  const kept = vms.filter((intent) => !isBeingDeleted(intent) && !intent.restoreJobId && !intent.owner).toArray();
  const imageOf = (vm: VmIntent): ImageManifest | undefined => view.images.get(imageOfVm(vm))?.value;
  // The export includes the shared images that its VMs use, because another cluster may lack them.
  const own = view.images.values().flatMap(({ value }) => (value.project === project ? [value] : []));
  const objects = allKinds.flatMap((kind) =>
    Array.from(view.objects(kind, { project }), (object) => ({ kind, object })),
  );
  const named = objects.flatMap(({ object: { spec } }) => templateOf(spec) || (vmOf(spec)?.image ?? []));
  const specs = [...kept.map(({ spec }) => spec), ...objects.map(({ object }) => vmOf(object.spec))];
  const ofPrograms = specs.flatMap((spec) => (spec?.programs ?? []).flatMap(({ image }) => image || []));
  const used = [
    ...kept.map(imageOf),
    ...[...named, ...ofPrograms].map((name) => lookUpImage(view, { project, name })?.value),
  ];
  const images = new Map([...used.filter((image) => image !== undefined), ...own].map((image) => [image.name, image]));
  const declarations = [
    ...objects.flatMap(({ kind, object }) => exportObject(kind, object, reader)),
    ...[...images.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1)).map((image) => exportImage(project, image)),
    ...(await flatMapInTurns(kept, turns, (vm) => exportVm(vm, imageOf(vm), reader))),
  ];
  // An apply refuses to wait for something that has been deleted since.
  const owners = objects.filter(({ kind }) => kind.vm !== undefined).map(({ object }) => object.metadata);
  const names = new Set([...kept, ...owners].map(({ name }) => name));
  return declarations.map((each) => ({
    ...each,
    after: Object.fromEntries(Object.entries(each.after).filter(([name]) => names.has(name))),
  }));
}

function variableFor(owner: ObjectName, field: string): string {
  return `\${env:${exportVariableOf(owner, field)}}`;
}

function exportObject(kind: Kind, object: ObjectOf, reader: Principal): readonly Declaration[] {
  const { spec, metadata } = object;
  const isDefault = kind.fields.every((field) => !isSet(spec, field)) && Object.keys(metadata.labels).length === 0;
  if (isDefaultProject(nameOf(kind, object)) && isDefault) return [];
  const owner = nameOf(kind, object);
  const vm = kind.vm && specWith(owner, readGivenVm(vmOf(spec)), sourcesFor(reader, metadata.valueSources));
  const valueOf = (each: SpecField): FieldValue => {
    const value = readField(spec, each);
    // A secret keeps its value if a file has none.
    if (!isSet(spec, each) || (each.isSecret && kind === secretKind)) return undefined;
    // An export has no data.
    if (kind.name === volumeKind.name && each.name === "archive") return undefined;
    const field = each.descriptor.name;
    const named = referencesIn(object, each);
    if (each.isSecret)
      return Array.isArray(value)
        ? value.map((_, index) => named.get(index) ?? variableFor(owner, `${field}_${index + 1}`))
        : (named.get(0) ?? variableFor(owner, field));
    const mayBeLeftOut = !each.isRequired && !each.descriptor.proto.proto3Optional;
    return mayBeLeftOut && value === each.field.default ? undefined : value;
  };
  return [{ ...declareObject(kind, object, valueOf, vm?.spec), hiddenTexts: vm?.hiddenTexts ?? [] }];
}

function exportImage(project: string, { name, source, guest }: ImageManifest): Declaration {
  if (guest === undefined) {
    // Its importer has chosen the paths. With a digest, an apply sends only content that the importer already has.
    const value = { ...source, ...(source?.digest === "" && { disk: "", kernel: "", initrd: "" }) };
    return create(DeclarationSchema, { name, project, content: { case: "image", value } });
  }
  const chosen = differingFields(parseVmSpecValues({ image: guest.spec.image }), guest.spec);
  const fields = guest.fromImage ? ["image" as const, ...chosen.filter((field) => templateFields.includes(field))] : [];
  const { spec, hiddenTexts } = specWith({ kind: "template", project, name }, pick(guest.spec, fields));
  return create(DeclarationSchema, { name, project, hiddenTexts, content: { case: "template", value: { spec } } });
}

function exportVm(vm: VmIntent, image: ImageManifest | undefined, reader: Principal): Declaration {
  const { name, spec, project, imageDiskBytes, isNodeLossDefault, valueSources } = vm;
  const defaults = decideVmSpec(parseNewVmSpec({ spec: { image: spec.image } }, image), {
    imageHasDisk: imageDiskBytes > 0,
  });
  const template = image?.guest === undefined ? "" : spec.image;
  const fields = [
    ...(template === "" ? ["image" as const] : []),
    ...differingFields(defaults, spec).filter((field) => field !== "onNodeLoss"),
    ...(isNodeLossDefault || spec.diskCopies > 1 ? [] : ["onNodeLoss" as const]),
  ];
  const sources = sourcesFor(reader, valueSources);
  const { spec: given, hiddenTexts } = specWith({ kind: "vm", project, name }, pick(spec, fields), sources);
  const value = { spec: given, template, stopped: vm.desiredState === "stopped" };
  const after = { ...valueSources?.after };
  return create(DeclarationSchema, { name, project, hiddenTexts, after, content: { case: "vm", value } });
}

function pick(spec: VmSpec, fields: readonly VmFieldName[]): GivenVm {
  return Object.fromEntries(fields.map((field) => [field, spec[field]]));
}

function sourcesFor(reader: Principal, sources: ValueSources | undefined): ValueSources | undefined {
  return sources && sources.author !== describePrincipal(reader) ? { ...sources, references: {} } : sources;
}

/** Returns the settings with references in place of all that may be a secret. */
function specWith(owner: ObjectName, given: GivenVm, sources?: ValueSources) {
  const { references = {} } = sources ?? {};
  const userData = references["userData"] ?? `\${file:${owner.project}.${owner.kind}.${owner.name}.user-data}`;
  const environment = (given.environment ?? []).map((variable) => {
    if (isPlain(variable, sources)) return escapeReferences(variable);
    const key = keyOfPair(variable);
    return `${escapeReferences(key)}=${references[`environment.${key}`] ?? variableFor(owner, `env_${key}`)}`;
  });
  const files = given.files?.map(withoutContent);
  const hiddenTexts: string[] = [];
  const commands = hideCommands(given, sources, (key) => {
    hiddenTexts.push(key);
    return references[key] ?? variableFor(owner, key);
  });
  const spec = vmSpecToMessage({
    ...commands,
    ...(given.userData && { userData }),
    environment,
    files,
    credentialMarks: [],
  });
  return { spec, hiddenTexts };
}
