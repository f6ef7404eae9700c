/** Chooses ranges for networks, and addresses in them. Pure. */
import { invalid } from "../names.ts";
import {
  addressFromNumber,
  addressToNumber,
  type AddressRange,
  rangeContains,
  rangeText,
  readRange,
} from "../address-range.ts";
import { NETWORK_RANGES } from "../vm/egress-ranges.ts";

const LONGEST_PREFIX = 29;
/** Away from the defaults of Docker, Podman, Kubernetes, libvirt and home routers. */
const CHOSEN_RANGES = Array.from({ length: 50 }, (_, index) => `10.${150 + index}.0.0/16`);

/** The canonical text. @throws BlixardError INVALID_ARGUMENT */
export function parseRange(text: string, field: string): string {
  const range = readRange(text);
  if (range === undefined) throw invalid(field, `"${text}" is not a range`, "Write it like 10.9.0.0/16.");
  if (rangeText(range) !== text) {
    throw invalid(field, `${text} does not begin at its lowest address`, `Write ${rangeText(range)}.`);
  }
  if (range.prefixLength > LONGEST_PREFIX) {
    throw invalid(field, `${text} is too small`, `Use a prefix of at most ${LONGEST_PREFIX} bits.`);
  }
  const last = addressFromNumber(range.base + range.size - 1);
  const ends = [addressFromNumber(range.base), last];
  if (NETWORK_RANGES.some((known) => ends.every((address) => isInRange(known, address)))) return text;
  throw invalid(field, `${text} is not a private range`, `Use a part of ${NETWORK_RANGES.join(", ")}.`);
}

export function isInRange(range: string, address: string): boolean {
  const parsed = readRange(range);
  return parsed !== undefined && rangeContains(parsed, address);
}

/**
 * A range without any of the nodes' addresses. Ranges may overlap, but people read addresses more easily if they do not.
 * Undefined: the nodes have addresses in all ranges.
 */
export function chooseRange(nodeAddresses: readonly string[], usedRanges: ReadonlySet<string>): string | undefined {
  const possible = CHOSEN_RANGES.filter((range) => !nodeAddresses.some((address) => isInRange(range, address)));
  return possible.find((range) => !usedRanges.has(range)) ?? possible[0];
}

/**
 * A free address. It follows from the ID, so requests at the same time rarely want the same one, and the address of a
 * deleted VM is rarely given out again while others remember it. Undefined: the range is full.
 * @param id a UUID
 */
export function chooseAddress(range: string, taken: { has(address: string): boolean }, id: string): string | undefined {
  const { base, size } = readRange(range) ?? { base: 0, size: 0 };
  const start = wordOf(id.slice(0, 6));
  const step = wordOf(id.slice(-6));
  // An odd step reaches every address, because the size is a power of two.
  for (let attempt = 0; attempt < size; attempt++) {
    const offset = (start + attempt * (step | 1)) % size;
    const address = addressFromNumber(base + offset);
    if (isUsable(offset, size) && !taken.has(address)) return address;
  }
  return undefined;
}

/** Returns why no VM can have the address, or undefined. */
export function whyNotUsable(range: string, address: string): string | undefined {
  if (!isInRange(range, address)) return `${address} is not in the range ${range}`;
  const { base, size } = readRange(range) ?? { base: 0, size: 0 };
  const offset = (addressToNumber(address) ?? 0) - base;
  if (offset === 1) return `${address} is the gateway of the range ${range}`;
  return isUsable(offset, size)
    ? undefined
    : `${address} is reserved, because programs take it for a broadcast address`;
}

function wordOf(hex: string): number {
  return Number.parseInt(hex, 16) || 0;
}

/** The second address belongs to the network. Some programs take addresses that end in 0 or 255 for broadcasts. */
function isUsable(offset: number, size: number): boolean {
  const blockSize = Math.min(size, 256);
  return offset !== 1 && offset % blockSize !== 0 && offset % blockSize !== blockSize - 1;
}

/** Number of addresses for VMs and services. */
export function addressCountOf(range: string): number {
  const { size }: Pick<AddressRange, "size"> = readRange(range) ?? { size: 0 };
  return Math.max(0, size - 2 * Math.ceil(size / 256) - 1);
}
