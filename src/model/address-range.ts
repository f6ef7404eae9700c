/** IPv4 addresses and ranges as numbers. Pure. */

export interface AddressRange {
  /** The lowest address, which names the range. */
  readonly base: number;
  readonly prefixLength: number;
  /** Number of addresses, including the lowest and the highest. */
  readonly size: number;
}

const OCTET = /^(?:0|[1-9]\d{0,2})$/;

/** Undefined if the text is not an address. Leading zeros are refused, because some programs read them as octal. */
export function addressToNumber(text: string): number | undefined {
  const octets = text.split(".");
  if (octets.length !== 4 || !octets.every((octet) => OCTET.test(octet) && Number(octet) <= 255)) return undefined;
  return octets.reduce((sum, octet) => sum * 256 + Number(octet), 0);
}

export function addressFromNumber(address: number): string {
  return [24, 16, 8, 0].map((shift) => (address >>> shift) & 255).join(".");
}

/** Reads "10.9.0.0/16". Bits after the prefix are ignored. Undefined if the text is not a range. */
export function readRange(text: string): AddressRange | undefined {
  const match = /^([\d.]+)\/(\d|[12]\d|3[0-2])$/.exec(text);
  const address = addressToNumber(match?.[1] ?? "");
  if (address === undefined) return undefined;
  const prefixLength = Number(match?.[2]);
  const size = 2 ** (32 - prefixLength);
  return { base: address - (address % size), prefixLength, size };
}

export function rangeText({ base, prefixLength }: AddressRange): string {
  return `${addressFromNumber(base)}/${prefixLength}`;
}

export function rangeContains({ base, size }: AddressRange, address: string): boolean {
  const number = addressToNumber(address);
  return number !== undefined && number >= base && number < base + size;
}

/** The address of the network itself. @param range valid */
export function gatewayOf(range: string): string {
  return addressFromNumber((readRange(range)?.base ?? 0) + 1);
}

/** Returns a mask such as "255.255.0.0". */
export function netmaskOf(range: string): string {
  return addressFromNumber(2 ** 32 - (readRange(range)?.size ?? 1));
}
