/**
 * The format of the files of `apply`, `diff`, `export` and `vm create -f`: one `[[table]]` for each object. The tables
 * follow from the fields of VMs and from the declared kinds. Pure.
 */
import { create, fromJson, type JsonObject, type MessageInitShape, toJson } from "@bufbuild/protobuf";
import { type Declaration, DeclarationSchema, type VmDeclaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { isProjectKind, type Kind } from "#kinds/kind.ts";
import { buildSpec, type FieldValue, isSet, readField } from "#kinds/spec.ts";
import { templateFields } from "#model/image/template.ts";
import { requestFieldName, vmFieldEntries } from "#model/vm/vm-fields.ts";
import { MAXIMUM_PUBLISHED_PORTS, type VmNetwork } from "#model/vm/vm-network.ts";
import type { WithMarks } from "#model/secret/credential-marks.ts";
import { isAbsent, secretFields } from "#model/vm/vm-spec.ts";
import { vmSpecFromMessage, vmSpecInputFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { isContainerImageName, resolveSource } from "../registry/image-name.ts";
import { mergeNetworks, type VmDraft } from "../vm/vm-draft.ts";
import { excessOfPorts, formatPublishedPort, parsePublishedPorts } from "../vm/vm-input.ts";
import { networkOf } from "../vm/vm-options.ts";
import * as keys from "./file-keys.ts";
import { anyText, type FileKey, fileKey, flagValue } from "./file-keys.ts";
import { afterKey } from "./file-after.ts";
import { programsKey } from "./file-programs.ts";
import { MAXIMUM_EGRESS_RANGES } from "#model/vm/egress-ranges.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import { commandTextsOf } from "#model/command-texts.ts";
import { buildKey, pullPolicyKey } from "./file-build.ts";
import { keepReferences } from "./hidden-texts.ts";
import { volumeKind } from "#kinds/declared/volume.ts";

/** The values of a table by key. A value that was not given is absent or undefined. */
export type TableValues = Readonly<Record<string, unknown>>;
type Content = NonNullable<MessageInitShape<typeof DeclarationSchema>["content"]>;

export interface TableFormat {
  /** Name of the table, and of the kind. */
  readonly kind: string;
  readonly description: string;
  readonly keys: readonly FileKey[];
  /**
   * @param directory of the file, for relative paths
   * @throws BlixardError USAGE if the values contradict each other
   */
  toContent(values: TableValues, directory: string): Content;
  /** Undefined: the declaration is of another kind. */
  fromContent(content: Declaration["content"]): TableValues | undefined;
}

/** Keys at the top of a file. */
export const fileKeys: readonly FileKey[] = [
  fileKey(
    "default_project",
    anyText,
    "Project of the objects in this file that name none. `--project` replaces it, also in `project` and `[[project]]` (default: that of the command).",
  ),
  fileKey(
    "set",
    anyText,
    "Name of the stack. By it, `--prune` and `undo` recognise what this file or folder has created, also after it was renamed.",
  ),
  fileKey(
    "env_file",
    keys.oneOrMore(anyText),
    "File with variables for `${env:NAME}`, such as `.env`: a path from this file's folder. Those of your shell come first.",
  ),
];

const nameKey = fileKey("name", anyText, "Name of the object, unique among those of its kind in its project.");
const commonKeys = [nameKey, fileKey("project", anyText, "Its project (default: `default_project`).")];

// --- VMs and templates

const PORT = '[[address:]host port:]guest port[/udp], such as "8080:80" or "8000-8010:8000-8010"';
const portValue = keys.textValue(PORT, (port) => parsePublishedPorts(port) !== undefined, { examples: ["8080:80"] });
const networkKeys = [
  fileKey(
    "network",
    keys.textValue('one network such as "shop", because a VM cannot be in several', (value) => value !== "", {
      examples: ["none", "user", "bridge=br0"],
    }),
    "As `--network` of `vm create` (default: `none`, or `user` when ports are published or egress is allowed).",
  ),
  fileKey(
    "publish",
    keys.oneOrMore(keys.orInteger(portValue), MAXIMUM_PUBLISHED_PORTS),
    'Host ports to forward to the guest, for example `["8080:80"]`.',
    "network",
  ),
  fileKey("egress", flagValue, "Allow outgoing connections to public addresses.", "network"),
  fileKey(
    "egress_ranges",
    keys.oneOrMore(anyText, MAXIMUM_EGRESS_RANGES),
    'Allow egress, also to these private ranges, for example `["192.168.1.0/24"]`. They need the right private-ranges.',
    "network",
  ),
  fileKey("address", anyText, "Fixed address in the private network (default: the cluster chooses one).", "network"),
  fileKey("mac_address", anyText, "MAC address on the bridge (default: derived from the VM's ID).", "network"),
];

const keysOfFields = vmFieldEntries.map(([name, field]) => ({
  name,
  own:
    field.kind === "network"
      ? networkKeys
      : field.kind === "programs"
        ? [programsKey]
        : [
            keys.keyOfField(requestFieldName(name), field, secretFields.includes(name)),
            ...(name === "environment" ? [keys.envFileKey] : []),
          ],
}));

interface NetworkValues {
  readonly network?: string;
  readonly publish?: readonly string[];
  readonly egress?: boolean;
  readonly egress_ranges?: readonly string[];
  readonly address?: string;
  readonly mac_address?: string;
}

/** The values are those that the keys of a VM have read. @throws BlixardError USAGE */
export function vmDraftOf(values: TableValues): VmDraft {
  const given: NetworkValues = values;
  const { network, publish, egress, egress_ranges: egressRanges, address, mac_address: macAddress } = given;
  const ports = publish?.flatMap((port) => parsePublishedPorts(port) ?? []);
  const excess = excessOfPorts(ports ?? []);
  if (excess !== undefined) {
    const hint = 'With network = "bridge=NAME", the VM has its own address with all ports.';
    throw new BlixardError("USAGE", `publish ${excess}`, { hint, field: "network.ports" });
  }
  const plain = keysOfFields.map(({ name, own: [key] }) => [name, values[key?.name ?? ""]] as const);
  const named = network === undefined ? {} : networkOf(network);
  const { credentialMarks }: WithMarks = values;
  return {
    ...Object.fromEntries(plain),
    ...(credentialMarks && { credentialMarks }),
    network: { ...named, ports, egress, egressRanges, address, macAddress },
  };
}

function vmContentOf(values: TableValues) {
  const { network = {}, ...draft } = vmDraftOf(values);
  const { template = "", stopped = false } = values as Partial<VmDeclaration>;
  return {
    spec: vmSpecToMessage({ ...draft, network: mergeNetworks(network, {}) }),
    template,
    stopped,
  };
}

function vmValuesOf({ spec = vmSpecToMessage({}), template, stopped }: Partial<VmDeclaration>): TableValues {
  const given = vmSpecInputFromMessage(spec);
  const complete = vmSpecFromMessage(spec);
  const plain = keysOfFields.filter(({ name }) => name !== "network" && !isAbsent(given, name));
  return {
    ...Object.fromEntries(plain.map(({ name, own: [key] }) => [key?.name ?? "", complete[name]])),
    ...(given.network && networkValuesOf(complete.network)),
    template: template || undefined,
    stopped: stopped || undefined,
  };
}

function networkValuesOf(network: VmNetwork): TableValues {
  switch (network.kind) {
    case "none":
      return { network: network.kind };
    case "user": {
      const publish = network.ports.length === 0 ? undefined : network.ports.map(formatPublishedPort);
      return {
        network: network.kind,
        publish,
        egress: network.egress || undefined,
        egress_ranges: network.egressRanges,
      };
    }
    case "bridge":
      return { network: `bridge=${network.bridge}`, mac_address: network.macAddress };
    case "private":
      return { network: network.network, address: network.address, publish: network.ports?.map(formatPublishedPort) };
  }
}

const vmFormat: TableFormat = {
  kind: "vm",
  description: "A single VM. The keys are the options of `vm create`. For several equal ones, use `[[group]]`.",
  keys: [
    ...commonKeys,
    fileKey("template", anyText, "Template whose guest the VM continues, instead of an image."),
    ...keysOfFields.flatMap(({ own }) => own),
    fileKey("stopped", flagValue, "The VM should be stopped (default: it should run)."),
    afterKey,
  ],
  toContent: (values) => ({ case: "vm", value: vmContentOf(values) }),
  fromContent: (content) => (content.case === "vm" ? vmValuesOf(content.value) : undefined),
};

const templateFormat: TableFormat = {
  kind: "template",
  description:
    "A template. If it is missing, a VM with these settings boots, and is saved when it is ready. Without `image`, the template must exist. A template cannot change.",
  keys: [
    ...commonKeys,
    ...keysOfFields
      .flatMap(({ name, own }) => (templateFields.includes(name) ? own : []))
      .filter(({ name }) => !["publish", "address", "mac_address"].includes(name)),
  ],
  toContent: (values) => ({ case: "template", value: vmContentOf(values) }),
  fromContent: (content) => (content.case === "template" ? vmValuesOf(content.value) : undefined),
};

// --- Images

const DIGEST = "^sha256:[0-9a-f]{64}$";
const digestValue = keys.textValue('"sha256:" and 64 hexadecimal digits', (digest) => new RegExp(DIGEST).test(digest), {
  pattern: DIGEST,
});
const imageKeys = [
  fileKey(
    "source",
    anyText,
    "A disk or a container image, as for `image import`: a path from this file's folder, `https://…` or `docker://…`.",
    "disk",
  ),
  fileKey(
    "digest",
    digestValue,
    "SHA-256 of the source as it is published, or the digest of the container image. `export` writes it. Other content is refused.",
  ),
  fileKey("kernel", anyText, "Path or address of a kernel."),
  fileKey("initrd", anyText, "Path or address of an initial ramdisk."),
  fileKey("command_line", anyText, "Kernel command line for every VM that uses this image.", "commandLine"),
  fileKey(
    "firmware",
    keys.choiceValue(["bios", "uefi"]),
    "Firmware that starts the disk (default: what the disk needs).",
  ),
  fileKey("guest_agent", flagValue, "The image runs Blixard's guest agent.", "guestAgent"),
  fileKey("plain_http", flagValue, "Use HTTP instead of HTTPS for the registry.", "plainHttp"),
];

const imageFormat: TableFormat = {
  kind: "image",
  description:
    "An image, which is imported if it is missing or its source has changed. Without a source or a kernel, it is `demo` or from `image catalog`.",
  keys: [...commonKeys, ...imageKeys, buildKey, pullPolicyKey],
  toContent(values, directory) {
    const { source, digest, build, pull_policy: policy } = values;
    if (policy !== undefined) {
      const hint = 'Write source = "docker://NAME", and leave out `digest` and `kernel`.';
      if (typeof source !== "string" || !isContainerImageName(source) || (digest ?? values["kernel"]) !== undefined)
        throw new BlixardError("USAGE", "it is only for an image from a registry", { hint, field: "pull_policy" });
    } else if (build !== undefined && (source ?? digest) !== undefined) {
      const hint = "Leave out `source` and `digest`, or `build`. With `pull_policy`, an image is pulled or built.";
      throw new BlixardError("USAGE", "an image that is built has no other source", { hint, field: "build" });
    }
    const given = imageKeys.map(({ name, field }) => {
      const value = values[name];
      const isFile = typeof value === "string" && ["source", "kernel", "initrd"].includes(name);
      return [field, isFile ? resolveSource(directory, value) : value] as const;
    });
    return { case: "image", value: Object.fromEntries(given) };
  },
  fromContent(content) {
    if (content.case !== "image") return undefined;
    const source: TableValues = { ...content.value };
    return Object.fromEntries(imageKeys.map(({ name, field }) => [name, source[field] || undefined]));
  },
};

// --- Declared kinds

const volumeSourceKey = fileKey(
  "source",
  anyText,
  "Folder whose files move in once, with their owners and modes, if the volume has no data yet: a path from this file's folder. It may be missing.",
);

function formatOfKind(kind: Kind): TableFormat {
  const own = new Map(kind.fields.map((each) => [each, keys.keyOfField(each.name, each.field, each.isSecret)]));
  const { vm } = kind;
  const vmKeys = keysOfFields.flatMap(({ name, own: ofField }) =>
    vm === undefined || name === "labels" ? [] : ofField.map((key) => withFixed(key, vm.fixed[name])),
  );
  return {
    kind: kind.name,
    description: kind.summary,
    keys: [
      ...(isProjectKind(kind) ? [nameKey] : commonKeys),
      fileKey("labels", keys.labelsValue, `Labels of the ${kind.name}${vm ? " and of its VMs" : ""}.`),
      ...own.values(),
      ...(vm === undefined ? [] : [afterKey]),
      ...vmKeys,
      ...(kind.name === volumeKind.name ? [volumeSourceKey] : []),
    ],
    toContent(values) {
      const settings = vm && vmContentOf({ ...values, labels: undefined, credentialMarks: undefined }).spec;
      const spec = buildSpec(kind, (field) => values[own.get(field)?.name ?? ""] as FieldValue, settings);
      const labels = (values["labels"] ?? {}) as Record<string, string>;
      return { case: "object", value: { kind: kind.name, labels, spec: toJson(kind.specSchema, spec) as JsonObject } };
    },
    fromContent(content) {
      if (content.case !== "object" || content.value.kind !== kind.name) return undefined;
      const { labels } = content.value;
      const spec = fromJson(kind.specSchema, content.value.spec ?? {});
      const given = [...own].filter(([field]) => isSet(spec, field));
      return {
        ...vmValuesOf({ spec: vmOf(spec) }),
        labels: Object.keys(labels).length === 0 ? undefined : labels,
        ...Object.fromEntries(given.map(([field, key]) => [key.name, readField(spec, field)])),
      };
    },
  };
}

/** The key stays, so that the node can say why it refuses the value. */
function withFixed(key: FileKey, fixed: { readonly hint: string } | undefined): FileKey {
  return fixed === undefined ? key : { ...key, description: `This cannot be chosen. ${fixed.hint}` };
}

export const tableFormats: readonly TableFormat[] = [
  ...allKinds.map(formatOfKind),
  imageFormat,
  templateFormat,
  vmFormat,
];

/** The values of a declaration as TOML, by key. Undefined: its kind is unknown, because the node is newer. */
export function writeValues({ name, project, content, hiddenTexts, after }: Declaration = create(DeclarationSchema)) {
  for (const format of tableFormats) {
    const own = format.fromContent(content);
    if (own === undefined) continue;
    const order = Object.keys(after).length === 0 ? {} : { after };
    const values: TableValues = { ...own, ...order, name: name || undefined, project: project || undefined };
    const given = format.keys.filter((key) => values[key.name] !== undefined);
    const objectName = [project, format.kind, name].filter(Boolean).join(".");
    const references = hiddenTexts.flatMap((key) => commandTextsOf(vmDraftOf(own)).get(key) ?? []);
    const write = (key: FileKey): string =>
      keepReferences(key.write(values[key.name] as never, objectName), references);
    return { format, texts: new Map(given.map((key) => [key.name, write(key)])) };
  }
  return undefined;
}
