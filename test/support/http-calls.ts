/** Single HTTP requests and plain connections, without a client library. */
import { request as httpRequest, type IncomingHttpHeaders } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";

export interface PlainAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** The body as JSON. Undefined if it is not JSON. */
  readonly json: Record<string, unknown> | undefined;
}

export interface PlainCall {
  /** Such as `blixard.v1.VmService/GetVm`, or any other path without its first slash. */
  readonly method: string;
  readonly body?: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
  readonly httpMethod?: string;
}

/** Sends one HTTP/1.1 request on a new connection, to the path of a socket or to `host:port`. */
export async function callPlain(address: string, call: PlainCall): Promise<PlainAnswer> {
  const target = address.startsWith("/")
    ? { socketPath: address }
    : { host: address.split(":")[0] ?? "", port: Number(address.split(":")[1]) };
  return await new Promise((resolve, reject) => {
    const request = httpRequest(
      {
        ...target,
        method: call.httpMethod ?? "POST",
        path: `/${call.method}`,
        headers: { "content-type": "application/json", ...call.headers },
        agent: false,
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk));
        response.on("error", reject);
        response.on("end", () => {
          const body = Buffer.concat(chunks);
          resolve({ status: response.statusCode ?? 0, headers: response.headers, body, json: parseJson(body) });
        });
      },
    );
    request.on("error", reject);
    request.end(call.body ?? "{}");
  });
}

/** Like `callPlain`, but over HTTP/2. */
export async function callHttp2(address: string, call: PlainCall, tls?: ConnectionOptions): Promise<PlainAnswer> {
  const session = address.startsWith("/")
    ? connectHttp2("http://localhost", { createConnection: () => connect(address) })
    : connectHttp2(`${tls === undefined ? "http" : "https"}://${address}`, tls);
  try {
    return await new Promise((resolve, reject) => {
      session.on("error", reject);
      const stream = session.request(
        {
          ":method": call.httpMethod ?? "POST",
          ":path": `/${call.method}`,
          "content-type": "application/json",
          ...call.headers,
        },
        { endStream: false },
      );
      const chunks: Buffer[] = [];
      let headers: IncomingHttpHeaders = {};
      stream.on("response", (received) => (headers = { ...received } as IncomingHttpHeaders));
      // gRPC sends its status here.
      stream.on("trailers", (received) => Object.assign(headers, received));
      stream.on("data", (chunk: Buffer) => chunks.push(chunk));
      stream.on("error", reject);
      stream.on("close", () => {
        const body = Buffer.concat(chunks);
        resolve({ status: Number(headers[":status"] ?? 0), headers, body, json: parseJson(body) });
      });
      stream.end(call.body ?? "{}");
    });
  } finally {
    session.destroy();
  }
}

function parseJson(body: Buffer): Record<string, unknown> | undefined {
  try {
    return JSON.parse(body.toString("utf8")) as Record<string, unknown>;
  } catch {
    return undefined;
  }
}

/** A message with the header that it has in streams. */
export function envelope(message: string | Uint8Array, flags = 0): Buffer {
  const body = Buffer.from(message);
  const head = Buffer.alloc(5);
  head.writeUInt8(flags, 0);
  head.writeUInt32BE(body.length, 1);
  return Buffer.concat([head, body]);
}

/** Messages in the body of a stream, with their flags. */
export function openEnvelopes(body: Buffer): { readonly flags: number; readonly data: Buffer }[] {
  const messages: { flags: number; data: Buffer }[] = [];
  for (let offset = 0; offset + 5 <= body.length;) {
    const end = offset + 5 + body.readUInt32BE(offset + 1);
    messages.push({ flags: body.readUInt8(offset), data: body.subarray(offset + 5, end) });
    offset = end;
  }
  return messages;
}

/** A plain connection, for invalid requests. */
export async function openSocket(address: string): Promise<Socket> {
  const socket = address.startsWith("/")
    ? connect(address)
    : connect({ host: address.split(":")[0] ?? "", port: Number(address.split(":")[1]) });
  socket.on("error", () => undefined);
  await new Promise<void>((resolve, reject) => {
    socket.once("connect", () => resolve());
    socket.once("error", reject);
  });
  return socket;
}
