/** Checks the header of an import, so that an impossible image is refused before anything is stored. */
import { MAXIMUM_VOLUME_ARCHIVE_BYTES } from "#model/image/file-archives.ts";
import {
  type DiskFirmware,
  FILE_ARCHIVES,
  type ImageFile,
  type ImageFileRole,
  type ImageManifest,
  isContainerImage,
} from "#model/image/image.ts";
import { MAXIMUM_LAYER_FILES } from "#model/image/layer-files.ts";
import { describe, hasControlCharacter, invalid, parseImageName } from "#model/names.ts";
import { approximateSize } from "#base/quantity.ts";
import { projectOrDefault } from "#model/project.ts";

/** Untrusted input of a caller. */
export interface ImageHeaderInput {
  /** Already checked. Default: the default project. */
  readonly project?: string | undefined;
  readonly name?: string | undefined;
  readonly files?: readonly ImageFileInput[] | undefined;
  readonly commandLine?: string | undefined;
  readonly guestAgent?: boolean | undefined;
  readonly operationId: string;
  /** The project's quota leaves this many bytes. No step of the import stores more. Default: no limit. */
  readonly roomBytes?: number | undefined;
}

export interface ImageFileInput {
  /** Its bytes are not sent. The caller has checked that the project may use this file. */
  readonly stored?: ImageFile | undefined;
  readonly role?: string | undefined;
  readonly sizeBytes?: number | bigint | undefined;
  /** Expected checksums of the transferred bytes, in hex. */
  readonly sha256?: string | undefined;
  readonly sha512?: string | undefined;
  readonly firmware?: DiskFirmware | undefined;
  readonly containerImage?: string | undefined;
}

export interface ImageHeader extends Pick<ImageManifest, "project" | "name" | "commandLine" | "guestAgent"> {
  /** The files are in the order of the transferred bytes. Each role but `layers` occurs at most once. */
  readonly files: readonly AnnouncedFile[];
  readonly operationId: string;
  readonly roomBytes?: number | undefined;
}

export interface AnnouncedFile extends Pick<ImageFileInput, "stored"> {
  readonly role: ImageFileRole;
  readonly sizeBytes: number;
  /** Expected checksums of the transferred bytes, in lower-case hex. */
  readonly sums: readonly ExpectedSum[];
  /** Only a disk has firmware. Undefined: determined from its content. */
  readonly firmware: DiskFirmware | undefined;
  /** Name of the image to take from a container archive. */
  readonly containerImage?: string;
  /** Blixard's own hypervisor wrote it: nothing is guessed from its content, which a guest may have chosen. */
  readonly isSaved?: boolean;
}

export interface ExpectedSum {
  readonly algorithm: "sha256" | "sha512";
  readonly hex: string;
}

/**
 * The manifest of a disk has 34 bytes per 4 MiB and must fit into one transaction of the store (1.5 MiB). 64 GiB are
 * well below this limit.
 */
export const MAXIMUM_FILE_BYTES: Readonly<Record<ImageFileRole, number>> = {
  kernel: 256 * 2 ** 20,
  initrd: 2 * 2 ** 30,
  layers: 64 * 2 ** 30,
  disk: 64 * 2 ** 30,
  memory: 64 * 2 ** 30,
  devices: 256 * 2 ** 20,
  files: MAXIMUM_VOLUME_ARCHIVE_BYTES,
};
const MAXIMUM_CONTAINER_NAME_LENGTH = 512;
const ROLES = ["kernel", "initrd", "layers", "disk", "files"] as const satisfies readonly ImageFileRole[];

/** Linux reads at most 2,048 characters on x86. Half of them are for the command line of the VM. */
const MAXIMUM_COMMAND_LINE_LENGTH = 1024;

/** @throws BlixardError INVALID_ARGUMENT, with the field's path below `header` */
export function parseImageHeader(input: ImageHeaderInput): ImageHeader {
  const name = parseImportName(input);
  const files = (input.files ?? []).slice(0, ROLES.length + MAXIMUM_LAYER_FILES).map(parseFile);
  if (name !== FILE_ARCHIVES) requireBootable(files);
  requireUsableLayers(files);
  return {
    project: projectOrDefault(input.project),
    name,
    files,
    commandLine: parseCommandLine(input.commandLine ?? "", files),
    guestAgent: input.guestAgent ?? false,
    operationId: input.operationId,
    ...(input.roomBytes !== undefined && { roomBytes: input.roomBytes }),
  };
}

/** The archive of a mount comes alone. @throws BlixardError INVALID_ARGUMENT */
export function parseImportName({ name = "", files = [] }: Pick<ImageHeaderInput, "name" | "files">): string {
  if (!files.some(({ role }) => role === "files")) return parseImageName(name, "header.name");
  if (name === "" && files.length === 1) return FILE_ARCHIVES;
  throw invalid("header.files", "the archive of a mount is not a part of an image", "Import it alone, without a name.");
}

function parseFile(input: ImageFileInput, index: number): AnnouncedFile {
  const field = `header.files[${index}]`;
  const role = ROLES.find((candidate) => candidate === input.role);
  if (role === undefined) {
    throw invalid(`${field}.role`, `${describe(input.role)} is not a role`, `Use ${ROLES.join(", ")}.`);
  }
  const { stored } = input;
  if (stored !== undefined) return { role, sizeBytes: stored.sizeBytes, sums: [], firmware: undefined, stored };
  const sizeBytes = Number(input.sizeBytes ?? 0);
  if (!Number.isSafeInteger(sizeBytes) || sizeBytes < 1) {
    throw invalid(`${field}.sizeBytes`, `the ${role} is empty`, "Announce the file's size in bytes.");
  }
  if (sizeBytes > MAXIMUM_FILE_BYTES[role]) {
    const limit = approximateSize(MAXIMUM_FILE_BYTES[role]);
    throw invalid(
      `${field}.sizeBytes`,
      `a ${role} of ${approximateSize(sizeBytes)} is too large`,
      role === "disk"
        ? `Use at most ${limit}; give the VM a disk of its own for data, or convert the image to qcow2.`
        : `Use at most ${limit}.`,
    );
  }
  const sums = [...parseSum("sha256", input, field), ...parseSum("sha512", input, field)];
  const { containerImage = "" } = input;
  if (containerImage.length > MAXIMUM_CONTAINER_NAME_LENGTH || hasControlCharacter(containerImage)) {
    throw invalid(`${field}.containerImage`, "is not the name of a container image", "Give a name such as app:v1.");
  }
  const firmware = role === "disk" ? input.firmware : undefined;
  return { role, sizeBytes, sums, firmware, ...(containerImage === "" ? {} : { containerImage }) };
}

const HEX_DIGITS = { sha256: 64, sha512: 128 } as const;

function parseSum(algorithm: ExpectedSum["algorithm"], input: ImageFileInput, field: string): readonly ExpectedSum[] {
  const hex = (input[algorithm] ?? "").toLowerCase();
  if (hex === "") return [];
  if (/^[0-9a-f]+$/.test(hex) && hex.length === HEX_DIGITS[algorithm]) return [{ algorithm, hex }];
  throw invalid(
    `${field}.${algorithm}`,
    `${describe(hex)} is not a ${algorithm} checksum`,
    `Give its ${HEX_DIGITS[algorithm]} hexadecimal digits.`,
  );
}

function requireUsableLayers(files: readonly AnnouncedFile[]): void {
  const count = files.filter(({ role }) => role === "layers").length;
  if (count === 0) return;
  if (count > MAXIMUM_LAYER_FILES || files.at(-1)?.role !== "disk") {
    throw invalid(
      "header.files",
      "the layer files do not fit",
      `Give at most ${MAXIMUM_LAYER_FILES}, and then their disk.`,
    );
  }
}

function requireBootable(files: readonly AnnouncedFile[]): void {
  const roles = files.map((file) => file.role).filter((role) => role !== "layers");
  const repeated = roles.find((role, index) => roles.indexOf(role) !== index);
  if (repeated !== undefined) {
    throw invalid("header.files", `there are two files for the role "${repeated}"`, "Give each role once.");
  }
  if (!roles.includes("kernel") && !roles.includes("disk")) {
    const hint = "Give a kernel (with an initrd, if it needs one) or a disk.";
    throw invalid("header.files", "there is nothing to boot", hint);
  }
  if (roles.includes("initrd") && !roles.includes("kernel")) {
    throw invalid("header.files", "an initrd needs a kernel", "Give the kernel too.");
  }
}

function parseCommandLine(text: string, files: readonly AnnouncedFile[]): string {
  const field = "header.commandLine";
  if (text.length > MAXIMUM_COMMAND_LINE_LENGTH || hasControlCharacter(text)) {
    throw invalid(
      field,
      "is not a kernel command line",
      `Use at most ${MAXIMUM_COMMAND_LINE_LENGTH} characters on one line.`,
    );
  }
  if (text !== "" && !isContainerImage({ commandLine: text }) && !files.some((file) => file.role === "kernel")) {
    throw invalid(field, "only a kernel takes a command line", "Leave it out: the disk's boot loader has its own.");
  }
  return text;
}
