/**
 * The part of DNS messages (RFC 1035, section 4) that the name server needs: it reads the question, and writes at most
 * one record. It never reads other sections, or the answers that it forwards. Pure.
 */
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

export const recordTypes = { address: 1, name: 12, any: 255 } as const;
export const responseCodes = { noError: 0, serverFailure: 2, noSuchName: 3 } as const;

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
export function writeDnsAnswer({ start }: DnsQuery, responseCode: number, record?: DnsRecord): Buffer {
  const answer = Buffer.concat(record === undefined ? [start] : [start, writeRecord(record)]);
  answer.writeUInt16BE(ANSWER_FLAGS | (start.readUInt16BE(2) & RECURSION_DESIRED) | responseCode, 2);
  answer.fill(0, 6, HEADER_BYTES).writeUInt16BE(record === undefined ? 0 : 1, 6);
  return answer;
}

function writeRecord(record: DnsRecord): Buffer {
  const data =
    record.kind === "address"
      ? record.address.split(".").map(Number)
      : [...record.name.split("."), ""].flatMap((label) => [label.length, ...Buffer.from(label, "latin1")]);
  const head = Buffer.alloc(12);
  head.writeUInt16BE(POINTER_TO_QUESTION, 0);
  head.writeUInt16BE(recordTypes[record.kind], 2);
  head.writeUInt16BE(CLASS_INTERNET, 4);
  head.writeUInt32BE(TTL_SECONDS, 6);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, Buffer.from(data)]);
}
