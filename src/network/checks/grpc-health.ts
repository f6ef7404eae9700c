/**
 * One call of `grpc.health.v1.Health/Check`, as bytes. Pure.
 *
 * HAProxy's HTTP checks speak HTTP/2, but their body is a text, and every message of gRPC begins with a zero byte. So the
 * check is one of plain TCP, which sends the frames (RFC 9113) and looks for the answer.
 */

const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const frames = {
  settings: { type: 4, flags: 0, stream: 0 },
  allHeaders: { type: 1, flags: 4, stream: 1 },
  lastData: { type: 0, flags: 1, stream: 1 },
};

export function encodeHealthCall(service: string, authority: string, userAgent: string): Buffer {
  const headers = {
    ":method": "POST",
    ":scheme": "http",
    ":path": "/grpc.health.v1.Health/Check",
    ":authority": authority,
    "content-type": "application/grpc",
    te: "trailers",
    "user-agent": userAgent,
  };
  const block = Object.entries(headers).flatMap(([name, value]) => [0, ...literalOf(name), ...literalOf(value)]);
  // The message has one field, a string with the number 1.
  const message = [0x0a, ...varintOf(Buffer.byteLength(service)), ...Buffer.from(service)];
  return Buffer.from([
    ...Buffer.from(PREFACE),
    ...frameOf(frames.settings, []),
    ...frameOf(frames.allHeaders, block),
    ...frameOf(frames.lastData, [0, ...bytesOf(message.length, 4), ...message]),
  ]);
}

// These follow the length of a frame: its type, its flags and the stream.
const DATA = "000000000001";
const LAST_HEADERS = "010500000001";
/** A server may send the length of a message in a frame of its own. */
const SERVING = `0000000002(000002${DATA})?0801`;

/** The server's bytes, in hexadecimal, must match these patterns in turn. One that `waits` may match later bytes. */
export const healthAnswerSteps = [
  { pattern: "^......040000000000", waits: true, failure: "the answer is not HTTP/2 without TLS" },
  { pattern: `^(..)*${LAST_HEADERS}`, waits: true, failure: "the answer is not gRPC" },
  {
    pattern: `^(..)*${DATA}00000000`,
    waits: false,
    failure: "the server does not know gRPC's health protocol, or this service",
  },
  { pattern: `^(..)*${DATA}${SERVING}`, waits: false, failure: "status NOT_SERVING" },
] as const;

function frameOf({ type, flags, stream }: typeof frames.settings, payload: readonly number[]): number[] {
  return [...bytesOf(payload.length, 3), type, flags, ...bytesOf(stream, 4), ...payload];
}

/** A string of HPACK without compression (RFC 7541, 5.2). */
function literalOf(text: string): number[] {
  const bytes = Buffer.from(text);
  return [...(bytes.length < 127 ? [bytes.length] : [127, ...varintOf(bytes.length - 127)]), ...bytes];
}

function varintOf(value: number): number[] {
  return value < 128 ? [value] : [128 + (value % 128), ...varintOf(value >> 7)];
}

function bytesOf(value: number, count: number): Buffer {
  const bytes = Buffer.alloc(count);
  bytes.writeUIntBE(value, 0, count);
  return bytes;
}
