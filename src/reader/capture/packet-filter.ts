/**
 * The filters with which the kernel chooses the packets to copy, as programs of classic BPF: see the kernel's
 * Documentation/networking/filter.rst. Pure.
 *
 * A router sees each packet twice, and only the copy at a guest's tap is wanted. The host's end of every tap has one of a
 * few MAC addresses, so the filter needs no list of interfaces. A guest gains nothing with another address, because the
 * router ignores such frames.
 */

/** Says how much of a packet is copied. All lengths are those of the IP packet, which may hold many segments. */
export interface CaptureStage {
  /** The stage begins when so much has been copied within `STAGE_WINDOW_MS`. */
  readonly afterBytes: number;
  /** A longer packet is cut to `cutBytes`. */
  readonly wholeBytes: number;
  readonly cutBytes: number;
  /** A longer packet is not copied at all. */
  readonly longestBytes: number;
}

const KIBIBYTE = 1024;
export const STAGE_WINDOW_MS = 100;

/**
 * The sender's processor makes the copy, so copying all of a bulk transfer would slow it down. It would also fill the
 * ring, at the cost of the network's other calls. Their packets are small, and every stage copies them whole.
 */
export const captureStages: readonly CaptureStage[] = [
  { afterBytes: 0, wholeBytes: 20 * KIBIBYTE, cutBytes: 20 * KIBIBYTE, longestBytes: 64 * KIBIBYTE },
  { afterBytes: 512 * KIBIBYTE, wholeBytes: 8 * KIBIBYTE, cutBytes: KIBIBYTE, longestBytes: 64 * KIBIBYTE },
  { afterBytes: 1024 * KIBIBYTE, wholeBytes: 8 * KIBIBYTE, cutBytes: KIBIBYTE, longestBytes: 24 * KIBIBYTE },
];

export const ETHERNET_BYTES = 14;
const ETHERNET = { destination: 0, source: 6, type: 12 };
const IP = { length: ETHERNET_BYTES + 2, fragment: ETHERNET_BYTES + 6, protocol: ETHERNET_BYTES + 9 };
/** These offsets follow the header of IP. */
const TCP = { headerLength: ETHERNET_BYTES + 12, flags: ETHERNET_BYTES + 13 };
const IPV4 = 0x0800;
const PROTOCOL_TCP = 6;
const FRAGMENT_BITS = 0x3fff;
const FIN_SYN_RST = 0x07;

const codes = {
  loadWord: 0x20,
  loadHalf: 0x28,
  loadByte: 0x30,
  loadByteAfterIndex: 0x50,
  loadIndexWithIpHeaderLength: 0xb1,
  and: 0x54,
  shiftRight: 0x74,
  addIndex: 0x0c,
  copyToIndex: 0x07,
  ifEqual: 0x15,
  ifEqualsIndex: 0x1d,
  ifGreater: 0x25,
  ifAnyBit: 0x45,
  copyBytes: 0x06,
};

type Label = "tap" | "wanted" | "cut" | "ignore";
type Instruction = readonly [code: keyof typeof codes, value: number, ifTrue?: Label | undefined, ifFalse?: Label];

/** @param tapAddresses the MAC addresses of the host's end of taps. Their first four bytes tell them from all others */
export function planPacketFilter(stage: CaptureStage, tapAddresses: readonly string[]): Buffer {
  const beginnings = tapAddresses.map((address) => Buffer.from(address.replaceAll(":", ""), "hex").readUInt32BE());
  return assemble([
    ...[ETHERNET.destination, ETHERNET.source].flatMap((offset): Instruction[] => [
      ["loadWord", offset],
      ...beginnings.map((beginning): Instruction => ["ifEqual", beginning, "tap"]),
    ]),
    ["copyBytes", 0],
    "tap",
    ["loadHalf", ETHERNET.type],
    ["ifEqual", IPV4, undefined, "ignore"],
    ["loadByte", IP.protocol],
    ["ifEqual", PROTOCOL_TCP, undefined, "ignore"],
    ["loadHalf", IP.fragment],
    ["ifAnyBit", FRAGMENT_BITS, "ignore"],
    ["loadIndexWithIpHeaderLength", ETHERNET_BYTES],
    ["loadByteAfterIndex", TCP.flags],
    ["ifAnyBit", FIN_SYN_RST, "wanted"],
    // A bare acknowledgement is as long as its two headers.
    ["loadByteAfterIndex", TCP.headerLength],
    ["and", 0xf0],
    ["shiftRight", 2],
    ["addIndex", 0],
    ["copyToIndex", 0],
    ["loadHalf", IP.length],
    ["ifEqualsIndex", 0, "ignore"],
    ["ifGreater", stage.longestBytes, "ignore"],
    "wanted",
    ["loadHalf", IP.length],
    ["ifGreater", stage.wholeBytes, "cut"],
    ["copyBytes", ETHERNET_BYTES + stage.wholeBytes],
    "cut",
    ["copyBytes", ETHERNET_BYTES + stage.cutBytes],
    "ignore",
    ["copyBytes", 0],
  ]);
}

/** Each instruction is a `struct sock_filter`. */
function assemble(lines: readonly (Instruction | Label)[]): Buffer {
  const instructions: Instruction[] = [];
  const places = new Map<Label | undefined, number>();
  for (const line of lines) {
    if (typeof line === "string") places.set(line, instructions.length);
    else instructions.push(line);
  }
  return Buffer.concat(
    instructions.map(([code, value, ifTrue, ifFalse], place) => {
      const skipTo = (label: Label | undefined): number => (places.get(label) ?? place + 1) - (place + 1);
      const bytes = Buffer.from([codes[code], 0, skipTo(ifTrue), skipTo(ifFalse), 0, 0, 0, 0]);
      bytes.writeUInt32LE(value, 4);
      return bytes;
    }),
  );
}
