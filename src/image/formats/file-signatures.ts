/**
 * Recognizes files of a wrong type: a web page that was saved as an image, an archive, or a disk of another hypervisor.
 * Pure.
 */

export interface Likeness {
  /** The file's type, with an article: "a zip archive". */
  readonly what: string;
  /** Suggests what to do with such a file, in a full sentence. */
  readonly hint: string;
}

interface Signature extends Likeness {
  readonly offset: number;
  /** Latin-1. */
  readonly magic: string;
}

const unpack = (tool: string): string => `Unpack it first, for example with \`${tool} FILE\`.`;
const compressed = (magic: string, name: string, tool: string): Signature => ({
  offset: 0,
  magic,
  what: `a file compressed with ${name}`,
  hint: unpack(tool),
});
const archive = (offset: number, magic: string, name: string, tool: string): Signature => ({
  offset,
  magic,
  what: `${name} archive`,
  hint: `Unpack it and import the disk inside, for example with \`${tool} FILE\`.`,
});
const foreignDisk = (offset: number, magic: string, format: string, name: string): Signature => ({
  offset,
  magic,
  what: `a disk of ${name} (${format})`,
  hint: `Convert it: \`qemu-img convert -f ${format} -O qcow2 OLD NEW\`.`,
});

const ISO_HINT =
  "An ISO image installs a system or starts a live one. Import an installed disk, such as a distribution's cloud image.";

/**
 * Returns where the first frame with data begins. zstd and lz4 files may start with frames of metadata; `pzstd` always
 * writes one. The offset is beyond the given bytes if the metadata is longer.
 */
export function skipMetadataFrames(start: Buffer): number {
  let offset = 0;
  while (offset + 8 <= start.length && isMetadataFrame(start.readUInt32LE(offset))) {
    offset += 8 + start.readUInt32LE(offset + 4);
  }
  return offset;
}

const isMetadataFrame = (magic: number): boolean => magic >= 0x184d_2a50 && magic <= 0x184d_2a5f;

const SIGNATURES: readonly Signature[] = [
  compressed("\x1f\x8b", "gzip", "gunzip"),
  compressed("\xfd7zXZ\0", "xz", "unxz"),
  compressed("\x28\xb5\x2f\xfd", "zstd", "unzstd"),
  compressed("BZh", "bzip2", "bunzip2"),
  compressed("\x04\x22\x4d\x18", "lz4", "unlz4"),
  compressed("\x02\x21\x4c\x18", "lz4", "unlz4"),
  compressed("\x5d\0\0", "lzma", "unlzma"),
  compressed("\x89LZO\0\r\n\x1a\n", "lzop", "lzop -d"),
  archive(257, "ustar", "a tar", "tar -xf"),
  archive(0, "PK\x03\x04", "a zip", "unzip"),
  archive(0, "7z\xbc\xaf\x27\x1c", "a 7z", "7z x"),
  archive(0, "Rar!\x1a\x07", "a rar", "unrar x"),
  archive(0, "07070", "a cpio", "cpio -idF"),
  archive(0, "!<arch>\n", "an ar or deb", "ar x"),
  { offset: 0, magic: "\xed\xab\xee\xdb", what: "an rpm package", hint: "Import a disk, not a package." },
  foreignDisk(0, "KDMV", "vmdk", "VMware"),
  foreignDisk(0, "COWD", "vmdk", "VMware"),
  foreignDisk(0, "# Disk DescriptorFile", "vmdk", "VMware"),
  foreignDisk(0, "vhdxfile", "vhdx", "Hyper-V"),
  foreignDisk(0, "conectix", "vpc", "Virtual PC or Hyper-V"),
  foreignDisk(64, "\x7f\x10\xda\xbe", "vdi", "VirtualBox"),
  foreignDisk(0, "QED\0", "qed", "an old QEMU"),
  foreignDisk(0, "WithoutFreeSpace", "parallels", "Parallels"),
  foreignDisk(0, "WithouFreSpacExt", "parallels", "Parallels"),
  {
    offset: 0,
    magic: "\x3a\xff\x26\xed",
    what: "an Android sparse image",
    hint: "Convert it: `simg2img OLD NEW`.",
  },
  {
    offset: 0,
    magic: "LUKS\xba\xbe",
    what: "an encrypted volume (LUKS)",
    hint: "Import a decrypted disk, or one whose boot partition is not encrypted.",
  },
  { offset: 0x202, magic: "HdrS", what: "a Linux kernel", hint: "Give it with --kernel." },
  { offset: 0, magic: "\x7fELF", what: "a program or a kernel (ELF)", hint: "Give a kernel with --kernel." },
  { offset: 0x8001, magic: "CD001", what: "a CD or DVD (ISO 9660)", hint: ISO_HINT },
  { offset: 0x8001, magic: "BEA01", what: "a DVD (UDF)", hint: ISO_HINT },
  { offset: 0, magic: "%PDF-", what: "a PDF document", hint: "Download the image itself." },
];

/** @param start the file's first bytes: 64 KiB or more, unless it is shorter */
export function recognizeFile(start: Buffer): Likeness | undefined {
  const content = start.subarray(skipMetadataFrames(start));
  return (
    SIGNATURES.find(({ offset, magic }) => hasMagic(content, offset, magic)) ??
    (isText(start) ? recognizeText(start.toString("utf8", 0, TEXT_BYTES)) : undefined)
  );
}

/** @param magic Latin-1 */
export function hasMagic(start: Buffer, offset: number, magic: string): boolean {
  return start.toString("latin1", offset, offset + magic.length) === magic;
}

// --- Text

const TEXT_BYTES = 4096;

function isText(start: Buffer): boolean {
  const sample = start.subarray(0, TEXT_BYTES);
  return sample.length > 0 && sample.every((byte) => byte >= 0x20 || (byte >= 0x09 && byte <= 0x0d) || byte === 0x1b);
}

const DOWNLOAD_AGAIN = "The address may have led to a message instead of the image. Check it, and download again.";

function recognizeText(text: string): Likeness {
  const trimmed = text.replace(/^[\uFEFF\s]+/, "");
  const withoutComments = trimmed.replace(/^(?:<\?xml[^>]*>\s*|<!--[\s\S]*?-->\s*)+/, "");
  if (/^<(?:!doctype html|html|head|body|script|title|meta)\b/i.test(withoutComments)) {
    const title = excerptOf(/<title[^>]*>([^<]*)/i.exec(text));
    return { what: `a web page (HTML)${title}`, hint: DOWNLOAD_AGAIN };
  }
  if (/^<[?!a-z]/i.test(trimmed)) {
    return {
      what: `an XML document${excerptOf(/<Code>([^<]*)/i.exec(text))}`,
      hint: DOWNLOAD_AGAIN,
    };
  }
  if (/^(?:\{\s*["}]|\[\s*[\]{["\d])/.test(trimmed)) return { what: "a JSON document", hint: DOWNLOAD_AGAIN };
  if (trimmed.startsWith("version https://git-lfs")) {
    return { what: "a pointer of Git LFS", hint: "Run `git lfs pull` where the file comes from." };
  }
  return { what: "a text file", hint: DOWNLOAD_AGAIN };
}

const EXCERPT_LENGTH = 60;

/** The title of the document, such as "404 Not Found" or "AccessDenied". */
function excerptOf(match: RegExpExecArray | null): string {
  const words = (match?.[1] ?? "").replaceAll(/[\s\p{C}]+/gu, " ").trim();
  return words === "" ? "" : `, "${words.slice(0, EXCERPT_LENGTH)}"`;
}
