/**
 * Converts a VM's spec between model and messages, field by field, as declared in `#model/vm/vm-fields.ts`. An absent
 * field always means the default from that table. Limits are checked by the model, not here.
 */
import { create, type DescField } from "@bufbuild/protobuf";
import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { type Duration, durationFromMs, durationMs } from "@bufbuild/protobuf/wkt";
import {
  CredentialMarkSchema,
  type Disk as DiskMessage,
  DiskSchema,
  type FileMount as FileMountMessage,
  FileArchiveSchema,
  FileMountSchema,
  MountedEntrySchema,
  type VmSpec as VmSpecMessage,
  type VmProgram as ProgramMessage,
  VmProgramSchema,
  VmSpecSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import type { WithMarks } from "#model/secret/credential-marks.ts";
import type { VmDisk, VmDiskInput } from "#model/vm/vm-disk.ts";
import type { FileMount } from "#model/vm/vm-files.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import {
  requestFieldName,
  type VmField,
  vmFieldEntries,
  type VmFieldName,
  type VmSpecValues,
} from "#model/vm/vm-fields.ts";
import { decideVmSpec, type VmSpecInput, withoutSecrets } from "#model/vm/vm-spec.ts";
import { keepUnknown, restoreUnknown } from "./unknown-fields.ts";
import { networkFromMessage, networkInputFromMessage, networkToMessage } from "./vm-network-codec.ts";
import type { Codec } from "./field-rules.ts";
import { programFields, type VmProgram } from "#model/vm/vm-programs.ts";

/** Encodes a spec for the API and the store. Absent fields have their defaults. */
export function vmSpecToMessage(
  spec: { readonly [Name in VmFieldName]?: VmSpec[Name] | undefined } & WithMarks,
): VmSpecMessage {
  const message = create(VmSpecSchema);
  message.credentialMarks = (spec.credentialMarks ?? []).map((mark) => create(CredentialMarkSchema, mark));
  writeFields(message, wireFields, spec);
  return restoreUnknown(spec, message);
}

/** The table determines both the name and the type of each field. */
function writeFields(
  message: object,
  fields: readonly WireField[],
  values: Partial<Record<VmFieldName, unknown>>,
): void {
  for (const { name, property, toMessage } of fields) {
    if (values[name] !== undefined) (message as Record<string, unknown>)[property] = toMessage(values[name]);
  }
}

const replies = new WeakMap<VmSpec, VmSpecMessage>();

/**
 * Omits what may contain secrets, because viewers can read responses. All answers share the message, so that its commands
 * are searched for credentials only once. Never change it.
 */
export function vmSpecToReply(spec: VmSpec): VmSpecMessage {
  const reply = replies.get(spec) ?? vmSpecToMessage(withoutSecrets(spec));
  replies.set(spec, reply);
  return reply;
}

export function vmSpecFromMessage(message: VmSpecMessage): VmSpec {
  const values = wireFields.map(({ name, property, fromMessage }) => [name, fromMessage(message[property])] as const);
  // The table determines both the type and the properties.
  const spec = { ...(Object.fromEntries(values) as VmSpecValues), ...marksOf(message) };
  return keepUnknown(decideVmSpec(spec, { imageHasDisk: false }), message);
}

export const vmSpecCodec: Codec<VmSpec, VmSpecMessage> = { toWire: vmSpecToMessage, fromWire: vmSpecFromMessage };

/** Decodes a request's spec for validation: absent fields stay absent, and unknown values stay invalid. */
export function vmSpecInputFromMessage(message: VmSpecMessage | undefined): VmSpecInput {
  if (message === undefined) return {};
  const values = wireFields.map(({ name, property, toInput }) => [name, toInput(message[property])] as const);
  return { ...Object.fromEntries(values), ...marksOf(message) };
}

function marksOf({ credentialMarks: marks }: VmSpecMessage): WithMarks {
  if (marks.length === 0) return {};
  return { credentialMarks: marks.map(({ text, offset, length }) => ({ text, offset, length })) };
}

interface Conversion {
  toMessage(value: unknown): unknown;
  /** Uses defaults for absent fields. */
  fromMessage(value: unknown): unknown;
  toInput(value: unknown): unknown;
}

/** A field of the table and its position in the message. */
interface WireField extends Conversion {
  readonly name: VmFieldName;
  readonly property: keyof VmSpecMessage;
}

const wireFields: readonly WireField[] = vmFieldEntries.map(([name, field]) => {
  const property = requestFieldName(name) as keyof VmSpecMessage;
  return { name, property, ...conversionOf(property, field) };
});

function conversionOf(property: string, field: VmField): Conversion {
  switch (field.kind) {
    case "text":
    case "document":
    case "flag":
      return { toMessage: same, fromMessage: same, toInput: same };
    case "integer":
      return { toMessage: same, fromMessage: (value: number) => value || field.default, toInput: same };
    case "size":
      return {
        toMessage: (bytes: number) => BigInt(bytes),
        fromMessage: (bytes: bigint) => Number(bytes) || field.default,
        toInput: same,
      };
    case "limit":
      return {
        toMessage: (limit: number) => (field.unit === "bytes" ? BigInt(limit) : limit),
        fromMessage: (limit?: number | bigint) => Number(limit ?? 0) || undefined,
        toInput: same,
      };
    case "duration":
      return {
        toMessage: (timeMs: number) => (timeMs === 0 ? undefined : durationFromMs(timeMs)),
        fromMessage: (value?: Duration) => (value === undefined ? field.default : durationMs(value)),
        // A time of zero was chosen, so it must not be taken for the default.
        toInput: (value?: Duration) =>
          value === undefined
            ? undefined
            : durationMs(value) || (field.isRemovable === true && value.nanos === 0 ? 0 : "0"),
      };
    case "choice": {
      const numbers = numbersOfWords(property);
      const words = new Map(numbers.entries().map(([word, number]) => [number, word]));
      return {
        toMessage: (word: string) => numbers.get(word),
        fromMessage: (number: number) => words.get(number) ?? field.default,
        toInput: (number: number) => (number === 0 ? undefined : (words.get(number) ?? String(number))),
      };
    }
    case "secrets":
    case "labels": {
      const copy = (labels: Readonly<Record<string, string>>) => ({ ...labels });
      return { toMessage: copy, fromMessage: copy, toInput: same };
    }
    case "keys":
    case "words":
    case "terms": {
      const copy = (texts: readonly string[]) => [...texts];
      return { toMessage: copy, fromMessage: copy, toInput: same };
    }
    case "disks":
      return {
        toMessage: (disks: readonly VmDisk[]) => disks.map(diskToMessage),
        fromMessage: (disks: readonly DiskMessage[]) => disks.map(diskFromMessage),
        toInput: (disks: readonly DiskMessage[]) => disks.map(diskInputFromMessage),
      };
    case "programs":
      return {
        toMessage: (programs: readonly VmProgram[]) => programs.map(programToMessage),
        fromMessage: (programs: readonly ProgramMessage[]) =>
          programs.map((program) => keepUnknown(readProgram(program, "fromMessage"), program)),
        toInput: (programs: readonly ProgramMessage[]) => programs.map((program) => readProgram(program, "toInput")),
      };
    case "files": {
      const read = (mounts: readonly FileMountMessage[]) => mounts.map(mountFromMessage);
      return {
        toMessage: (mounts: readonly FileMount[]) => mounts.map(mountToMessage),
        fromMessage: read,
        toInput: read,
      };
    }
    case "network":
      return { toMessage: networkToMessage, fromMessage: networkFromMessage, toInput: networkInputFromMessage };
  }
}

function same(value: unknown): unknown {
  return value;
}

/** Converts RESTART_POLICY_ON_FAILURE to `on-failure`. */
function numbersOfWords(property: string): ReadonlyMap<string, number> {
  const fields: Readonly<Record<string, DescField | undefined>> = VmSpecSchema.field;
  const values = fields[property]?.enum?.values ?? [];
  return new Map(
    values.filter(({ number }) => number !== 0).map(({ localName, number }) => [toWord(localName), number]),
  );
}

function toWord(localName: string): string {
  return localName.toLowerCase().replaceAll("_", "-");
}

/** The model validates the kinds of a request. */
function mountFromMessage(message: FileMountMessage) {
  const entries = message.entries.map((entry) => {
    const { name, kind, mode, content, checksum, sizeBytes, owner } = entry;
    const described = (checksum !== "" || sizeBytes !== 0n) && { checksum, sizeBytes: Number(sizeBytes) };
    return keepUnknown(
      { name, kind, mode, content: base64Encode(content), ...described, ...(owner && { owner }) },
      entry,
    );
  });
  const { path, readOnly, archive: stored, sender } = message;
  const archive = stored && keepUnknown({ digest: stored.digest, sizeBytes: Number(stored.sizeBytes) }, stored);
  return keepUnknown({ path, readOnly, entries, ...(archive && { archive }), ...(sender && { sender }) }, message);
}

function mountToMessage(mount: FileMount): FileMountMessage {
  const entries = mount.entries.map((entry) => {
    const converted = { content: base64Decode(entry.content), sizeBytes: BigInt(entry.sizeBytes ?? 0) };
    return restoreUnknown(entry, create(MountedEntrySchema, { ...entry, ...converted }));
  });
  const { archive: given } = mount;
  const archive =
    given && restoreUnknown(given, create(FileArchiveSchema, { ...given, sizeBytes: BigInt(given.sizeBytes) }));
  return restoreUnknown(mount, create(FileMountSchema, { ...mount, entries, archive }));
}

// --- Converts further programs, whose settings have the names and the kinds of those of a VM.

const programWireFields = wireFields.filter(({ name }) => Object.hasOwn(programFields, name));

function programToMessage(program: VmProgram): ProgramMessage {
  const { name, imageDigest, isImageShared } = program;
  const message = create(VmProgramSchema, { name, imageDigest, isImageShared });
  writeFields(message, programWireFields, program);
  return restoreUnknown(program, message);
}

function readProgram(message: ProgramMessage, direction: "fromMessage" | "toInput"): object {
  const { name, imageDigest, isImageShared } = message;
  const fields: Readonly<Record<string, unknown>> = { ...message };
  const settings = programWireFields.map((field) => [field.name, field[direction](fields[field.property])] as const);
  return { name, ...Object.fromEntries(settings), imageDigest, isImageShared };
}

// --- Converts a VM's disks between model and messages.

function diskFromMessage(message: DiskMessage): VmDisk {
  const disk: VmDisk = {
    name: message.name,
    sizeBytes: Number(message.sizeBytes),
    kind: message.kind.case === "persistent" ? "persistent" : "ephemeral",
    ...(message.path !== "" && { path: message.path }),
  };
  const kept = keepUnknown(disk, message);
  return message.kind.value === undefined ? kept : keepUnknown(kept, message.kind.value);
}

function diskToMessage(disk: VmDisk): DiskMessage {
  const message = create(DiskSchema, {
    name: disk.name,
    sizeBytes: BigInt(disk.sizeBytes),
    kind: { case: disk.kind, value: {} },
    path: disk.path ?? "",
  });
  if (message.kind.value !== undefined) restoreUnknown(disk, message.kind.value);
  return restoreUnknown(disk, message);
}

/** Reads the disk of a request, which the model then validates. */
function diskInputFromMessage(disk: DiskMessage): VmDiskInput {
  const { name, sizeBytes, kind, path } = disk;
  return { name, sizeBytes, kind: kind.case, ...(path !== "" && { path }) };
}
