/**
 * The read-only SCSI disks that a guest gets and loses while it runs: the images of its programs, and new mounted files.
 * They have the upper half of the targets, and volumes the lower one. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import type { DiskBase, MaterializedImage } from "#model/image/image.ts";
import { imagesOfPrograms } from "#model/vm/vm-programs.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { baseNode } from "./base-node.ts";
import { SCSI_CONTROLLER } from "./guest-devices.ts";

export interface ImageDisk {
  /** It is also the name of the device and of the block node. */
  readonly serial: string;
  readonly slot: number;
  readonly base: DiskBase;
}

export const FIRST_IMAGE_SLOT = 128;
/** A serial number has at most 20 characters. guest/boot/disks knows these disks by their dot. */
const SERIAL_DIGITS = 14;

/** @param digest of its content */
export function serialOf(kind: "image" | "files", digest: string): string {
  return `${kind}.${digest.replace("sha256:", "").slice(0, SERIAL_DIGITS)}`;
}

export function isImageDisk(node: string): boolean {
  return new RegExp(`^(?:image|files)\\.[\\da-f]{${SERIAL_DIGITS}}$`).test(node);
}

/** Returns the images that the programs need beside the root disk, by their digests. @throws BlixardError IMAGE_INVALID */
export function imagesBesideRoot(vm: {
  readonly spec: VmSpec;
  readonly image: MaterializedImage;
}): ReadonlyMap<string, DiskBase> {
  const { spec, image } = vm;
  const imageOf = (digest: string): MaterializedImage | undefined => image.programImages?.get(digest);
  const hasOtherMain = (imageOf("") ?? image).digest !== image.digest;
  return new Map(
    [...(hasOtherMain ? [""] : []), ...imagesOfPrograms(spec)].map((key) => {
      const { digest = "", disk } = imageOf(key) ?? {};
      if (disk !== undefined) return [digest, disk];
      throw new BlixardError("IMAGE_INVALID", `the image of a program has no disk: ${key || spec.image}`);
    }),
  );
}

/** Returns the target that the disk has, or would get. @param slots see `SavedMachine.imageSlots` */
export function imageSlotOf(slots: readonly string[], serial: string): number {
  return FIRST_IMAGE_SLOT + (slots.includes(serial) ? slots.indexOf(serial) : [...slots, ""].indexOf(""));
}

/**
 * @param savedSlots a guest that continues must find each disk where it was. Undefined: it boots
 * @throws BlixardError IMAGE_INVALID
 */
export function planImageDisks(
  images: ReadonlyMap<string, DiskBase>,
  savedSlots: readonly string[] | undefined,
): readonly ImageDisk[] {
  const slots = savedSlots ?? Array.from(images.keys(), (digest) => serialOf("image", digest));
  const disks = Array.from(images, ([digest, base]) => ({ serial: serialOf("image", digest), base }));
  if (slots.filter(Boolean).length === disks.length && disks.every(({ serial }) => slots.includes(serial)))
    return disks.map((disk) => ({ ...disk, slot: imageSlotOf(slots, disk.serial) }));
  throw new BlixardError("IMAGE_INVALID", "the guest has other images than the VM's programs have now", {
    hint: "Restart the VM, so that it boots.",
  });
}

export function planImageDevice({ serial, slot, base }: ImageDisk) {
  const address = { bus: `${SCSI_CONTROLLER}.0`, "scsi-id": slot, lun: 0 };
  return {
    node: { ...baseNode(base, base.path), "node-name": serial },
    device: { driver: "scsi-hd", id: serial, drive: serial, ...address, serial },
  };
}
