/** Writes the messages of the protocols that `src/calls/` reads. Texts are Latin-1, so they can have any byte. */
import { type Bytes, bufferOf } from "./tap.ts";

export const join = (...parts: readonly Bytes[]): Buffer => Buffer.concat(parts.map(bufferOf));

export function bigEndian(value: number, size: number): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeUIntBE(value, 0, size);
  return bytes;
}

export const littleEndian = (value: number, size: number): Buffer => bigEndian(value, size).reverse();

function pgMessage(type: string, ...parts: readonly Bytes[]): Buffer {
  const content = join(...parts);
  return join(type, bigEndian(content.length + 4, 4), content);
}

export const pg = {
  message: pgMessage,
  startup: (...texts: readonly string[]) => pgMessage("", "\0\x03\0\0", ...texts.map((text) => `${text}\0`), "\0"),
  tlsRequest: pgMessage("", bigEndian(80_877_103, 4)),
  query: (text: string) => pgMessage("Q", text, "\0"),
  parse: (name: string, text: string) => pgMessage("P", name, "\0", text, "\0\0\0"),
  bind: (name: string, value: string, portal = "") =>
    pgMessage("B", portal, "\0", name, "\0\0\0\0\x01", bigEndian(value.length, 4), value, "\0\0"),
  execute: (portal = "") => pgMessage("E", portal, "\0\0\0\0\0"),
  sync: pgMessage("S"),
  parsed: pgMessage("1"),
  bound: pgMessage("2"),
  columns: (name: string) => pgMessage("T", "\0\x01", name, "\0", Buffer.alloc(18)),
  row: (value: string) => pgMessage("D", "\0\x01", bigEndian(value.length, 4), value),
  complete: pgMessage("C", "SELECT 1\0"),
  error: (code: string, text: string) => pgMessage("E", `SERROR\0VERROR\0C${code}\0M${text}\0D${text}\0\0`),
  ready: pgMessage("Z", "I"),
} as const;

/** Numbers the packets from `first` on. */
function mysqlPackets(first: number, ...payloads: readonly Bytes[]): Buffer {
  return join(
    ...payloads.flatMap((payload, index) => [
      littleEndian(payload.length, 3),
      bigEndian((first + index) % 256, 1),
      payload,
    ]),
  );
}

const short = (text: string): Buffer => join(bigEndian(text.length, 1), text);

export const mysql = {
  packets: mysqlPackets,
  short,
  command: (...parts: readonly Bytes[]) => mysqlPackets(0, join(...parts)),
  answer: (...payloads: readonly Bytes[]) => mysqlPackets(1, ...payloads),
  greeting: (version: string, salt: string) =>
    mysqlPackets(0, join("\x0a", version, "\0", littleEndian(77, 4), salt, "\0")),
  login: (flags: number, ...rest: readonly Bytes[]) =>
    mysqlPackets(1, join(littleEndian(flags, 4), Buffer.alloc(28), ...rest)),
  ok: (status = 2, text = "") => join("\0\x01\0", littleEndian(status, 2), "\0\0", text),
  eof: (status = 2) => join("\xfe\0\0", littleEndian(status, 2)),
  /** This ends the rows for a client that has turned EOF packets off. */
  lastOk: (status = 2) => join("\xfe\0\0", littleEndian(status, 2), "\0\0"),
  error: (code: number, text: string) => join("\xff", littleEndian(code, 2), "#HY000", text),
  column: (name: string) => join("\x03def\0\0\0", short(name), Buffer.alloc(14)),
  prepared: (id: number) => join("\0", littleEndian(id, 4), "\x01\0\x01\0\0\0\0"),
  execute: (id: number, value: string) =>
    mysqlPackets(0, join("\x17", littleEndian(id, 4), "\0\x01\0\0\0\0\x01\xfe\0", short(value))),
} as const;

export const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;
export const resp = (...texts: readonly string[]): string => `*${texts.length}\r\n${texts.map(bulk).join("")}`;

const hpackString = (text: string): Buffer =>
  text.length < 127
    ? short(text)
    : join(Buffer.from([127, ((text.length - 127) % 128) | 128, (text.length - 127) >> 7]), text);

export const h2 = {
  frame: (type: number, flags: number, id: number, ...parts: readonly Bytes[]) =>
    join(bigEndian(join(...parts).length, 3), Buffer.from([type, flags]), bigEndian(id, 4), ...parts),
  /** Each header gets into the table. */
  block: (headers: Readonly<Record<string, string>>) =>
    join(...Object.entries(headers).flatMap(([name, value]) => ["\x40", hpackString(name), hpackString(value)])),
} as const;

export const fastcgi = {
  record: (type: number, content: Bytes = "") =>
    join(Buffer.from([1, type, 0, 1]), bigEndian(content.length, 2), "\x03\0", content, "pad"),
  pairs: (pairs: Readonly<Record<string, string>>) =>
    join(
      ...Object.entries(pairs).flatMap(([name, value]) => [
        bigEndian(name.length, 1),
        bigEndian(2 ** 31 + value.length, 4),
        name,
        value,
      ]),
    ),
} as const;

const sized = (size: number, ...parts: readonly Bytes[]): Buffer =>
  join(bigEndian(join(...parts).length, size), ...parts);

export const tls = {
  hello: (name: string, ticket = "") => {
    const extensions = sized(2, "\0\x23", sized(2, ticket), "\0\0", sized(2, sized(2, "\0", sized(2, name))));
    return join(
      "\x16\x03\x01",
      sized(2, "\x01", sized(3, "\x03\x03", Buffer.alloc(32), "\0\0\x02\x13\x01\x01\0", extensions)),
    );
  },
  /** A record of TLS 1.3 with this much content. */
  data: (size: number) => join("\x17\x03\x03", sized(2, Buffer.alloc(size + 17, 0xa7))),
} as const;
