/**
 * Creates a volume with a few small files that every Linux can read: ISO 9660, with all files in the root folder. Pure.
 */

const SECTOR_BYTES = 2048;
// The first 16 sectors are reserved. Then follow two descriptors, two path tables and the root folder.
const VOLUME_SECTOR = 16;
const LITTLE_PATH_TABLE_SECTOR = 18;
const BIG_PATH_TABLE_SECTOR = 19;
const ROOT_SECTOR = 20;
const FIRST_FILE_SECTOR = 21;
const FOLDER_FLAG = 2;

/** @param files by name; guests see the names in lower case */
export function buildSeedVolume(label: string, files: Readonly<Record<string, string>>): Buffer {
  let nextSector = FIRST_FILE_SECTOR;
  const extents = Object.entries(files)
    .toSorted(([one], [other]) => (one < other ? -1 : 1))
    .map(([name, text]) => {
      const content = Buffer.from(text, "utf8");
      const sector = nextSector;
      nextSector += Math.max(1, Math.ceil(content.length / SECTOR_BYTES));
      return { name, content, sector };
    });
  const volume = Buffer.alloc(nextSector * SECTOR_BYTES);
  const root = folderRecord(Buffer.from([0]), { sector: ROOT_SECTOR, sizeBytes: SECTOR_BYTES, flags: FOLDER_FLAG });
  writeDescriptors(volume, { label, sectors: nextSector, root });

  // Path tables with only the root folder, in both byte orders.
  volume.set([1, 0, ROOT_SECTOR, 0, 0, 0, 1, 0, 0, 0], LITTLE_PATH_TABLE_SECTOR * SECTOR_BYTES);
  volume.set([1, 0, 0, 0, 0, ROOT_SECTOR, 0, 1, 0, 0], BIG_PATH_TABLE_SECTOR * SECTOR_BYTES);

  const parent = folderRecord(Buffer.from([1]), { sector: ROOT_SECTOR, sizeBytes: SECTOR_BYTES, flags: FOLDER_FLAG });
  let offset = ROOT_SECTOR * SECTOR_BYTES;
  offset += root.copy(volume, offset);
  offset += parent.copy(volume, offset);
  for (const { name, content, sector } of extents) {
    const identifier = Buffer.from(`${name.toUpperCase()}.;1`, "latin1");
    offset += folderRecord(identifier, { sector, sizeBytes: content.length, flags: 0 }).copy(volume, offset);
    content.copy(volume, sector * SECTOR_BYTES);
  }
  return volume;
}

function writeDescriptors(
  volume: Buffer,
  { label, sectors, root }: { readonly label: string; readonly sectors: number; readonly root: Buffer },
): void {
  const descriptor = volume.subarray(VOLUME_SECTOR * SECTOR_BYTES, (VOLUME_SECTOR + 1) * SECTOR_BYTES);
  descriptor.write("\u0001CD001\u0001", 0, "latin1");
  descriptor.write("LINUX".padEnd(32), 8, "latin1");
  descriptor.write(label.padEnd(32), 40, "latin1");
  writeBoth32(descriptor, 80, sectors);
  writeBoth16(descriptor, 120, 1);
  writeBoth16(descriptor, 124, 1);
  writeBoth16(descriptor, 128, SECTOR_BYTES);
  writeBoth32(descriptor, 132, 10); // Bytes of a path table.
  descriptor.writeUInt32LE(LITTLE_PATH_TABLE_SECTOR, 140);
  descriptor.writeUInt32BE(BIG_PATH_TABLE_SECTOR, 148);
  root.copy(descriptor, 156);
  descriptor.fill(" ", 190, 813);
  // Four timestamps that are not set.
  for (const offset of [813, 830, 847, 864]) descriptor.write("0000000000000000\0", offset, "latin1");
  descriptor[881] = 1;
  volume.write("\u00ffCD001\u0001", (VOLUME_SECTOR + 1) * SECTOR_BYTES, "latin1");
}

function folderRecord(
  identifier: Buffer,
  { sector, sizeBytes, flags }: { readonly sector: number; readonly sizeBytes: number; readonly flags: number },
): Buffer {
  const record = Buffer.alloc(33 + identifier.length + ((identifier.length + 1) % 2));
  record[0] = record.length;
  writeBoth32(record, 2, sector);
  writeBoth32(record, 10, sizeBytes);
  record.set([126, 1, 1, 0, 0, 0, 0], 18); // 1 January 2026.
  record[25] = flags;
  writeBoth16(record, 28, 1);
  record[32] = identifier.length;
  identifier.copy(record, 33);
  return record;
}

/** Numbers are stored in both byte orders. */
function writeBoth16(target: Buffer, offset: number, value: number): void {
  target.writeUInt16LE(value, offset);
  target.writeUInt16BE(value, offset + 2);
}

function writeBoth32(target: Buffer, offset: number, value: number): void {
  target.writeUInt32LE(value, offset);
  target.writeUInt32BE(value, offset + 4);
}
