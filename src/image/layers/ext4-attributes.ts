/** The extended attributes of a file as ext4 stores them. Pure. Source: Documentation/filesystems/ext4/attributes.rst. */
import { invalidOciImage } from "#model/image/oci-errors.ts";
import { BLOCK_BYTES } from "./disk-layout.ts";
import type { FileFacts } from "./layer-index.ts";

interface Attribute {
  readonly index: number;
  readonly name: string;
  readonly value: Buffer;
}

/** ext4 stores a number instead of the start of a name. */
const PREFIXES = [
  { prefix: "user.", index: 1 },
  { prefix: "system.posix_acl_access", index: 2 },
  { prefix: "system.posix_acl_default", index: 3 },
  { prefix: "security.", index: 6 },
] as const;
const MAGIC = 0xea02_0000;
const ENTRY_BYTES = 16;
const BLOCK_HEADER_BYTES = 32;
const MAXIMUM_NAME_BYTES = 255;

const padded = (bytes: number): number => Math.ceil(bytes / 4) * 4;

/**
 * Writes them into the end of the inode if they fit, and returns a block with them otherwise.
 * @throws BlixardError IMAGE_INVALID
 */
export function writeAttributes(facts: FileFacts, inodeEnd: Buffer): Buffer | undefined {
  const attributes = listAttributes(facts);
  if (attributes.length === 0) return undefined;
  // Four zeros end the list.
  const bytes = attributes.reduce(
    (sum, { name, value }) => sum + ENTRY_BYTES + padded(name.length) + padded(value.length),
    4,
  );
  if (4 + bytes <= inodeEnd.length) {
    inodeEnd.writeUInt32LE(MAGIC);
    writeEntries(attributes, inodeEnd.subarray(4), 0);
    return undefined;
  }
  if (BLOCK_HEADER_BYTES + bytes > BLOCK_BYTES || attributes.some(({ name }) => name.length > MAXIMUM_NAME_BYTES)) {
    throw invalidOciImage("the extended attributes of a file are larger than ext4 allows");
  }
  const block = Buffer.alloc(BLOCK_BYTES);
  block.writeUInt32LE(MAGIC);
  block.writeUInt32LE(1, 4); // h_refcount
  block.writeUInt32LE(1, 8); // h_blocks
  writeEntries(attributes, block, BLOCK_HEADER_BYTES);
  return block;
}

/** As in Docker, attributes that Linux would refuse for the file are left out. The kernel expects this order. */
function listAttributes({ type, attributes = {} }: FileFacts): readonly Attribute[] {
  const listed = Object.entries(attributes).flatMap(([fullName, text]) => {
    const known = PREFIXES.find(({ prefix }) => fullName.startsWith(prefix));
    if (known === undefined || (type !== "file" && type !== "folder") || fullName.includes("\0")) return [];
    const name = fullName.slice(known.prefix.length);
    const isAccessList = !known.prefix.endsWith(".");
    if (isAccessList !== (name === "")) return [];
    const value = Buffer.from(text, "latin1");
    return [{ index: known.index, name, value: isAccessList ? shortenAccessList(value) : value }];
  });
  return listed.toSorted((a, b) => a.index - b.index || a.name.length - b.name.length || (a.name < b.name ? -1 : 1));
}

const NAMED_USER = 2;
const NAMED_GROUP = 8;

/** On the disk, an access control list has version 1, and only entries for a named user or group have an ID. */
function shortenAccessList(list: Buffer): Buffer {
  const parts: Buffer[] = [Buffer.of(1, 0, 0, 0)];
  for (let start = 4; start + 8 <= list.length; start += 8) {
    const hasId = [NAMED_USER, NAMED_GROUP].includes(list.readUInt16LE(start));
    parts.push(list.subarray(start, start + (hasId ? 8 : 4)));
  }
  return Buffer.concat(parts);
}

/** The entries grow from `start`, and their values from the end. */
function writeEntries(attributes: readonly Attribute[], space: Buffer, start: number): void {
  let [position, valueStart] = [start, space.length];
  for (const { index, name, value } of attributes) {
    valueStart -= padded(value.length);
    value.copy(space, valueStart);
    space.writeUInt8(name.length, position);
    space.writeUInt8(index, position + 1);
    space.writeUInt16LE(value.length === 0 ? 0 : valueStart, position + 2);
    space.writeUInt32LE(value.length, position + 8);
    space.writeInt32LE(hashOf(name, space.subarray(valueStart, valueStart + padded(value.length))), position + 12);
    space.write(name, position + ENTRY_BYTES, "latin1");
    position += ENTRY_BYTES + padded(name.length);
  }
}

function hashOf(name: string, paddedValue: Buffer): number {
  let hash = 0;
  for (const byte of Buffer.from(name, "latin1")) hash = (hash << 5) ^ (hash >>> 27) ^ byte;
  for (let start = 0; start < paddedValue.length; start += 4) {
    hash = (hash << 16) ^ (hash >>> 16) ^ paddedValue.readInt32LE(start);
  }
  return hash;
}
