/** Reads the headers of a captured packet down to TCP. Sources: RFC 791, RFC 8200, RFC 9293, and tcpdump's link types. */
import { int32be, uint16be, uint8 } from "../bytes.ts";
import { type Endpoint, linkTypes } from "../call.ts";

export const tcpFlags = { fin: 0x01, syn: 0x02, reset: 0x04, ack: 0x10 } as const;

/** An endpoint has four words for its address, of which IPv4 uses the last, and one for its port. */
export const ENDPOINT_WORDS = 5;

const IPV4 = 0x0800;
const IPV6 = 0x86dd;
const VLAN_TAGS: ReadonlySet<number> = new Set([0x8100, 0x88a8]);
const TCP = 6;
/** These extension headers state their length in the same way: hop-by-hop options, routing, and destination options. */
const IPV6_EXTENSIONS: ReadonlySet<number> = new Set([0, 43, 60]);
const IPV4_MAPPED = 0xffff;

/** A decoder fills one of these again for each packet. */
export class Segment {
  /** The source, and then the destination. */
  readonly endpoints = new Int32Array(2 * ENDPOINT_WORDS);
  sequence = 0;
  acknowledged = 0;
  flags = 0;
  /** The range of the payload that was captured. */
  start = 0;
  end = 0;
  /** The payload had this many more bytes, which the capture has cut off. */
  cutBytes = 0;

  /** Returns false for anything but a TCP segment with whole headers. Fragments of IP count as lost packets. */
  read(linkType: number, bytes: Buffer, start: number, end: number): boolean {
    const ip = startOfIp(linkType, bytes, start, end);
    if (ip === -1 || end - ip < 40) return false;
    const version = uint8(bytes, ip) >> 4;
    if (version === 4) return this.#readIpv4(bytes, ip, end);
    return version === 6 && this.#readIpv6(bytes, ip, end);
  }

  #readIpv4(bytes: Buffer, ip: number, end: number): boolean {
    const headerBytes = (uint8(bytes, ip) & 0x0f) * 4;
    const isFragment = (uint16be(bytes, ip + 6) & 0x3fff) !== 0;
    if (bytes[ip + 9] !== TCP || isFragment || headerBytes < 20) return false;
    const words = this.endpoints;
    words[0] = words[1] = words[ENDPOINT_WORDS] = words[ENDPOINT_WORDS + 1] = 0;
    words[2] = words[ENDPOINT_WORDS + 2] = IPV4_MAPPED;
    words[3] = int32be(bytes, ip + 12);
    words[ENDPOINT_WORDS + 3] = int32be(bytes, ip + 16);
    // A packet that the card has yet to divide can have the length 0.
    const length = uint16be(bytes, ip + 2);
    return this.#readTcp(bytes, ip + headerBytes, end, length === 0 ? end : ip + length);
  }

  #readIpv6(bytes: Buffer, ip: number, end: number): boolean {
    let next = uint8(bytes, ip + 6);
    let at = ip + 40;
    while (IPV6_EXTENSIONS.has(next) && at + 8 <= end) {
      next = uint8(bytes, at);
      at += 8 * (uint8(bytes, at + 1) + 1);
    }
    if (next !== TCP) return false;
    for (let word = 0; word < 4; word++) {
      this.endpoints[word] = int32be(bytes, ip + 8 + 4 * word);
      this.endpoints[ENDPOINT_WORDS + word] = int32be(bytes, ip + 24 + 4 * word);
    }
    const length = uint16be(bytes, ip + 4);
    return this.#readTcp(bytes, at, end, length === 0 ? end : ip + 40 + length);
  }

  #readTcp(bytes: Buffer, tcp: number, capturedEnd: number, packetEnd: number): boolean {
    // Ethernet pads short frames.
    const end = Math.min(capturedEnd, packetEnd);
    const headerBytes = (uint8(bytes, tcp + 12) >> 4) * 4;
    if (headerBytes < 20 || tcp + headerBytes > end) return false;
    this.endpoints[ENDPOINT_WORDS - 1] = uint16be(bytes, tcp);
    this.endpoints[2 * ENDPOINT_WORDS - 1] = uint16be(bytes, tcp + 2);
    this.sequence = int32be(bytes, tcp + 4);
    this.acknowledged = int32be(bytes, tcp + 8);
    this.flags = uint8(bytes, tcp + 13);
    this.start = tcp + headerBytes;
    this.end = end;
    this.cutBytes = packetEnd - end;
    return true;
  }

  /** Both directions of a connection have the same hash, which is a small integer for V8. */
  hash(): number {
    return (this.#hashAt(0) + this.#hashAt(ENDPOINT_WORDS)) & 0x3fffffff;
  }

  #hashAt(offset: number): number {
    let hash = 0;
    for (let word = offset; word < offset + ENDPOINT_WORDS; word++) {
      hash = Math.imul(hash ^ (this.endpoints[word] ?? 0), 0x9e3779b1);
      hash ^= hash >>> 15;
    }
    return hash;
  }
}

function startOfIp(linkType: number, bytes: Buffer, start: number, end: number): number {
  if (linkType === linkTypes.raw) return start;
  let at = start + 12;
  while (at + 2 <= end && VLAN_TAGS.has(uint16be(bytes, at))) at += 4;
  const type = uint16be(bytes, at);
  return linkType === linkTypes.ethernet && (type === IPV4 || type === IPV6) ? at + 2 : -1;
}

export function endpointOf(words: ArrayLike<number>, offset: number): Endpoint {
  const word = (index: number): number => words[offset + index] ?? 0;
  const port = word(ENDPOINT_WORDS - 1);
  if (word(0) === 0 && word(1) === 0 && word(2) === IPV4_MAPPED) {
    const address = word(3);
    return { address: [address >>> 24, (address >>> 16) & 255, (address >>> 8) & 255, address & 255].join("."), port };
  }
  const groups = [0, 1, 2, 3].flatMap((index) => [word(index) >>> 16, word(index) & 0xffff]);
  // The parser of URLs writes the short form of RFC 5952.
  const { hostname } = new URL(`http://[${groups.map((group) => group.toString(16)).join(":")}]`);
  return { address: hostname.slice(1, -1), port };
}
