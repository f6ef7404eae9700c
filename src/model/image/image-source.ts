/**
 * Records where an image came from, so that an export can name it. Pure.
 *
 * A file pins the digest of an image's source, not of the image. A container image is converted by the node's tools,
 * so its digest could differ on a new cluster.
 */
import { parseOrigin } from "../applied.ts";
import { describe, invalid } from "../names.ts";
import { parseChoice } from "../vm/vm-field-kinds.ts";

/** Texts are empty if they were not given. `ImageSource` in the API describes the fields. */
export interface ImageSource {
  readonly disk: string;
  readonly kernel: string;
  readonly initrd: string;
  readonly digest: string;
  readonly commandLine: string;
  readonly firmware: string;
  readonly guestAgent: boolean;
  readonly plainHttp: boolean;
}

const MAXIMUM_LENGTH = 4096;

/** @throws BlixardError INVALID_ARGUMENT */
export function parseImageSource(source: ImageSource | undefined, field: string): ImageSource | undefined {
  if (source === undefined) return undefined;
  const { digest, guestAgent, plainHttp } = source;
  if (!/^(?:sha256:[0-9a-f]{64})?$/.test(digest)) {
    throw invalid(`${field}.digest`, `${describe(digest)} is not a digest`, "Write sha256: and 64 hexadecimal digits.");
  }
  const placeOf = (name: "disk" | "kernel" | "initrd"): string =>
    parseOrigin(withoutCredentials(source[name]), `${field}.${name}`, MAXIMUM_LENGTH);
  return {
    disk: placeOf("disk"),
    kernel: placeOf("kernel"),
    initrd: placeOf("initrd"),
    digest,
    guestAgent,
    plainHttp,
    commandLine: parseOrigin(source.commandLine, `${field}.commandLine`, MAXIMUM_LENGTH),
    firmware: parseChoice(source.firmware, ["bios", "uefi"], `${field}.firmware`) ?? "",
  };
}

/** Viewers can read a source. The query of a signed address is a credential too. */
export function withoutCredentials(source: string): string {
  const [, scheme, rest] = /^(https?:\/\/)(?:[^/?#]*@)?([^?#]*)/i.exec(source) ?? [];
  return scheme === undefined ? source : `${scheme}${rest}`;
}
