/** Declares what a project has, so that an apply changes nothing, and creates the same on another cluster. Pure. */
import { create } from "@bufbuild/protobuf";
import { type Declaration, DeclarationSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { type Kind, nameOf, type ObjectName, type ObjectOf } from "#kinds/kind.ts";
import { isSet, readField } from "#kinds/spec.ts";
import { describePrincipal, type Principal } from "#model/access/principal.ts";
import { type ImageManifest, imageOfVm } from "#model/image/image.ts";
import { templateFields } from "#model/image/template.ts";
import { parseNewVmSpec } from "#model/image/vm-from-image.ts";
import type { VmIntent, VmSpec } from "#model/vm/vm.ts";
import type { VmFieldName } from "#model/vm/vm-fields.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import { decideVmSpec, MAXIMUM_COUNT, parseVmSpecValues } from "#model/vm/vm-spec.ts";
import { fixedAddressOf } from "#model/vm/vm-network.ts";
import { differingFields } from "#model/vm/vm-update.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { referencesIn } from "#kinds/secret/secret-references.ts";
import { declareObject } from "./plan-objects.ts";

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
  const kept = vms.filter((intent) => !isBeingDeleted(intent) && !intent.restoreJobId).toArray();
  const imageOf = (vm: VmIntent): ImageManifest | undefined => view.images.get(imageOfVm(vm))?.value;
  // The export includes the shared images that its VMs use, because another cluster may lack them.
  const own = view.images.values().flatMap(({ value }) => (value.project === project ? [value] : []));
  const images = new Map([...kept.flatMap((vm) => imageOf(vm) ?? []), ...own].map((image) => [image.name, image]));
  return [
    ...allKinds.flatMap((kind) =>
      view
        .objects(kind, { project })
        .flatMap((object) => exportObject(kind, object))
        .toArray(),
    ),
    ...[...images.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1)).map((image) => exportImage(project, image)),
    ...(await flatMapInTurns(inSeries(kept), turns, (series) => exportVms(series, imageOf(series.first), reader))),
  ];
}

/**
 * An example is `SECRET_SHOP_vm_DB_env_PASSWORD`. Users choose only the parts in upper case and the end, so no choice of
 * names gives the variable of another object, or one such as `AWS_SECRET_ACCESS_KEY`.
 */
function variableFor({ project, kind, name }: ObjectName, field: string): string {
  const parts = ["SECRET", project.toUpperCase(), kind, name.toUpperCase(), field];
  return `\${env:${parts.join("_").replaceAll(/\W/g, "_")}}`;
}

function exportObject(kind: Kind, object: ObjectOf): readonly Declaration[] {
  const { spec, metadata } = object;
  const isDefault = kind.fields.every((field) => !isSet(spec, field)) && Object.keys(metadata.labels).length === 0;
  if (metadata.name === kind.builtIn && isDefault) return [];
  return [
    declareObject(kind, object, (each) => {
      const value = readField(spec, each);
      if (!isSet(spec, each) || (each.isSecret && kind.settle !== undefined)) return undefined;
      const owner = nameOf(kind, object);
      const field = each.descriptor.name;
      const named = referencesIn(object, each);
      if (each.isSecret)
        return Array.isArray(value)
          ? value.map((_, index) => named.get(index) ?? variableFor(owner, `${field}_${index + 1}`))
          : (named.get(0) ?? variableFor(owner, field));
      const mayBeLeftOut = !each.isRequired && !each.descriptor.proto.proto3Optional;
      return mayBeLeftOut && value === each.field.default ? undefined : value;
    }),
  ];
}

function exportImage(project: string, { name, source, guest }: ImageManifest): Declaration {
  if (guest === undefined) {
    // Its importer has chosen the paths. With a digest, an apply sends only content that the importer already has.
    const value = { ...source, ...(source?.digest === "" && { disk: "", kernel: "", initrd: "" }) };
    return create(DeclarationSchema, { name, project, content: { case: "image", value } });
  }
  const chosen = differingFields(parseVmSpecValues({ image: guest.spec.image }), guest.spec);
  const fields = guest.fromImage ? ["image" as const, ...chosen.filter((field) => templateFields.includes(field))] : [];
  return create(DeclarationSchema, {
    name,
    project,
    content: { case: "template", value: { spec: specWith({ kind: "template", project, name }, guest.spec, fields) } },
  });
}

interface Series {
  readonly name: string;
  /** 0: one VM with this name. */
  readonly count: number;
  readonly first: VmIntent;
}

/** Equal VMs named NAME-1 to NAME-N become one declaration. */
function inSeries(vms: readonly VmIntent[]): readonly Series[] {
  const byName = new Map(vms.map((vm) => [vm.name, vm]));
  const taken = new Set<VmIntent>();
  const areEqual = (one: VmIntent, other: VmIntent): boolean =>
    (one.desiredState === "stopped") === (other.desiredState === "stopped") &&
    (one.spec === other.spec || differingFields(one.spec, other.spec).length === 0);
  return vms.flatMap((first) => {
    if (taken.has(first)) return [];
    const name = first.name.slice(0, -2);
    const { network } = wantedSettings(first).spec;
    // A file cannot give one address to several VMs at once.
    const mayRepeat = (network.kind === "bridge" ? network.macAddress : fixedAddressOf(network)) === undefined;
    // With the name of another VM, the series would get that VM's secrets.
    let count = first.name.endsWith("-1") && mayRepeat && !byName.has(name) ? 1 : 0;
    for (; count > 0 && count < MAXIMUM_COUNT; count++) {
      const next = byName.get(`${name}-${count + 1}`);
      if (next === undefined || !areEqual(first, next)) break;
      taken.add(next);
    }
    return count > 1 ? { name, count, first } : { name: first.name, count: 0, first };
  });
}

function exportVms({ name, count, first }: Series, image: ImageManifest | undefined, reader: Principal): Declaration {
  const { spec, project, imageDiskBytes, isNodeLossDefault, secretReferences } = first;
  const defaults = decideVmSpec(parseNewVmSpec({ spec: { image: spec.image } }, image), {
    imageHasDisk: imageDiskBytes > 0,
  });
  const template = image?.guest === undefined ? "" : spec.image;
  const fields = [
    ...(template === "" ? ["image" as const] : []),
    ...differingFields(defaults, spec).filter((field) => field !== "onNodeLoss"),
    ...(isNodeLossDefault || spec.diskCopies > 1 ? [] : ["onNodeLoss" as const]),
  ];
  const own = secretReferences?.author === describePrincipal(reader) ? secretReferences.byField : {};
  const value = {
    spec: specWith({ kind: "vm", project, name }, spec, fields, own),
    template,
    ...(count > 0 && { count }),
    stopped: first.desiredState === "stopped",
  };
  return create(DeclarationSchema, { name, project, content: { case: "vm", value } });
}

/** Returns only these fields, with references in place of secrets. */
function specWith(
  owner: ObjectName,
  spec: VmSpec,
  fields: readonly VmFieldName[],
  references: Readonly<Record<string, string>> = {},
) {
  const safe: VmSpec = {
    ...spec,
    userData: references["userData"] ?? `\${file:${owner.project}.${owner.kind}.${owner.name}.user-data}`,
    environment: spec.environment.map((variable) => {
      const [key = ""] = variable.split("=", 1);
      // A name that looks like a reference must not be read as one.
      const written = key.replaceAll(/\$\{(?:env|file):[^}]*\}/g, (text) => `$${text}`);
      return `${written}=${references[`environment.${key}`] ?? variableFor(owner, `env_${key}`)}`;
    }),
  };
  return vmSpecToMessage(Object.fromEntries(fields.map((field) => [field, safe[field]])));
}
