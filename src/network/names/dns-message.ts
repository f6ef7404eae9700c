/**
 * The part of DNS messages (RFC 1035, section 4) that our servers need. Of a guest's message, they read only the question.
 * Of an answer, they read the header, and the addresses that they have asked for themselves.
 */
import { randomBytes } from "node:crypto";

export interface DnsQuery {
  /** The name is in lower case, without the last dot. */
  readonly name: string;
  readonly type: number;
  /** The header and the question, as they were sent. */
  readonly start: Buffer;
}

export type DnsRecord =
  | { readonly kind: "address"; readonly address: string }
  | { readonly kind: "name"; readonly name: string };

export const recordTypes = { address: 1, nameServer: 2, name: 12, ipv6Address: 28, any: 255 } as const;
export const responseCodes = { noError: 0, serverFailure: 2, noSuchName: 3 } as const;

type DnsQuestion = Pick<DnsQuery, "name" | "type">;

/** A resolver knows the servers of the root zone, and the question reveals nothing. */
export const ROOT_QUESTION: DnsQuestion = { name: "", type: recordTypes.nameServer };

/** After the codes SERVFAIL, NOTIMP and REFUSED, the C library asks the next server. */
const FAILURE_CODES: ReadonlySet<number> = new Set([2, 4, 5]);
const AUTHORITATIVE = 0x0400;
const TRUNCATED = 0x0200;
const HEADER_BYTES = 12;
const MAXIMUM_LABEL_BYTES = 63;
const MAXIMUM_NAME_BYTES = 255;
const CLASS_INTERNET = 1;
/** The bit for responses, and the operation code, which is 0 in a query. */
const NOT_A_QUERY = 0xf800;
const RECURSION_DESIRED = 0x0100;
/** Response, authoritative, recursion available. */
const ANSWER_FLAGS = 0x8480;
const POINTER_TO_QUESTION = 0xc000 | HEADER_BYTES;
/** A name gets another address when its VM is created again. */
const TTL_SECONDS = 5;

/** Undefined unless it is a query with one question. The first name of a message is never compressed. */
export function readDnsQuery(message: Buffer): DnsQuery | undefined {
  if (message.length < HEADER_BYTES) return undefined;
  if ((message.readUInt16BE(2) & NOT_A_QUERY) !== 0 || message.readUInt16BE(4) !== 1) return undefined;
  const labels: string[] = [];
  let offset = HEADER_BYTES;
  for (let length = message[offset]; length !== 0; length = message[offset]) {
    if (length === undefined || length > MAXIMUM_LABEL_BYTES) return undefined;
    // A dot inside a label does not separate labels.
    labels.push(message.toString("latin1", offset + 1, offset + 1 + length).replaceAll(".", "\\046"));
    offset += 1 + length;
    if (offset - HEADER_BYTES >= MAXIMUM_NAME_BYTES) return undefined;
  }
  const end = offset + 5;
  if (end > message.length || message.readUInt16BE(offset + 3) !== CLASS_INTERNET) return undefined;
  return {
    name: labels.join(".").toLowerCase(),
    type: message.readUInt16BE(offset + 1),
    start: message.subarray(0, end),
  };
}

/** Answers without a record have no SOA record either, so clients do not cache them, and find a new VM at once. */
export function writeDnsAnswer(
  { start }: DnsQuery,
  responseCode: number,
  ...records: readonly (DnsRecord | undefined)[]
): Buffer {
  const written = records.filter((record) => record !== undefined).map(writeRecord);
  const answer = Buffer.concat([start, ...written]);
  answer.writeUInt16BE(ANSWER_FLAGS | (start.readUInt16BE(2) & RECURSION_DESIRED) | responseCode, 2);
  answer.fill(0, 6, HEADER_BYTES).writeUInt16BE(written.length, 6);
  return answer;
}

function writeRecord(record: DnsRecord): Buffer {
  const data = record.kind === "address" ? record.address.split(".").map(Number) : bytesOfName(record.name);
  const head = Buffer.alloc(12);
  head.writeUInt16BE(POINTER_TO_QUESTION, 0);
  head.writeUInt16BE(recordTypes[record.kind], 2);
  head.writeUInt16BE(CLASS_INTERNET, 4);
  head.writeUInt32BE(TTL_SECONDS, 6);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, Buffer.from(data)]);
}

export function bytesOfName(name: string): number[] {
  const labels = name === "" ? [] : name.split(".");
  return [...labels, ""].flatMap((label) => [label.length, ...Buffer.from(label, "latin1")]);
}

/** Its ID is random (RFC 5452). */
export function writeDnsQuery({ name, type }: DnsQuestion): Buffer {
  const header = [...randomBytes(2), RECURSION_DESIRED >> 8, 0, 0, 1, 0, 0, 0, 0, 0, 0];
  return Buffer.from([...header, ...bytesOfName(name), type >> 8, type & 255, 0, CLASS_INTERNET]);
}

/** The functions below need a message that has passed this check. */
export function isAnswerTo(query: Buffer, message: Buffer): boolean {
  return message.length >= HEADER_BYTES && message.readUInt16BE(0) === query.readUInt16BE(0);
}

export const responseCodeOf = (answer: Buffer): number => answer.readUInt16BE(2) & 15;
export const isFinalAnswer = (answer: Buffer): boolean => !FAILURE_CODES.has(responseCodeOf(answer));
export const isTruncated = (answer: Buffer): boolean => (answer.readUInt16BE(2) & TRUNCATED) !== 0;
export const isAuthoritative = (answer: Buffer): boolean => (answer.readUInt16BE(2) & AUTHORITATIVE) !== 0;

/** A forwarder is an authority only for the answers that it writes itself. */
export function asForwarded(answer: Buffer): Buffer {
  const copy = Buffer.from(answer);
  copy.writeUInt16BE(answer.readUInt16BE(2) & ~AUTHORITATIVE, 2);
  return copy;
}

/** Returns the IPv4 addresses of an answer to one question, up to the first record that is cut off. */
export function readAddresses(answer: Buffer): readonly string[] {
  const addresses: string[] = [];
  let offset = endOfName(answer, HEADER_BYTES) + 4;
  for (let left = answer.readUInt16BE(6); left > 0; left--) {
    const head = endOfName(answer, offset);
    const data = head + 10;
    offset = data > answer.length ? Infinity : data + answer.readUInt16BE(data - 2);
    if (offset > answer.length) break;
    const isAddress = answer.readUInt16BE(head) === recordTypes.address && offset - data === 4;
    if (isAddress) addresses.push(answer.subarray(data, offset).join("."));
  }
  return addresses;
}

/** A name ends with an empty label, or with a pointer of two bytes. */
function endOfName(message: Buffer, start: number): number {
  let offset = start;
  for (let length = message[offset] ?? 0; length !== 0; length = message[offset] ?? 0) {
    if (length > MAXIMUM_LABEL_BYTES) return offset + 2;
    offset += 1 + length;
  }
  return offset + 1;
}
