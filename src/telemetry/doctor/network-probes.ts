/**
 * Tests the connection to a destination step by step: name lookup, port, TLS, and the protocol of the port. Each probe
 * opens and closes its own connection.
 */
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { addAbortSignal } from "node:stream";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { messageOf } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { answersTls, isForwarded, openProxy, openSocket, openTls } from "../otlp/connection.ts";
import type { Destination } from "../otlp/destination.ts";
import type {
  ConnectObservation,
  PortProtocol,
  ProbeFailure,
  ResolveObservation,
  TlsObservation,
} from "./observations.ts";
import { codeOf } from "./http-request.ts";

export interface NetworkProbes {
  resolve(host: string, signal: AbortSignal): Promise<ResolveObservation>;
  connect(destination: Destination, signal: AbortSignal): Promise<ConnectObservation>;
  tls(destination: Destination, signal: AbortSignal): Promise<TlsObservation>;
  /** Finds out which protocol the port uses, in plain text or (with `inTls`) within TLS. */
  portProtocol(destination: Destination, inTls: boolean, signal: AbortSignal): Promise<PortProtocol>;
}

/** HTTP/2 client preface and an empty SETTINGS frame (RFC 9113, 3.4 and 6.5). */
const HTTP2_GREETING = Buffer.concat([
  Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
  Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]),
]);
const SETTINGS_FRAME = 4;
const MAXIMUM_ANSWER_BYTES = 4_096;

export function createNetworkProbes(): NetworkProbes {
  return {
    async resolve(host, signal) {
      if (isIP(host) !== 0) return { kind: "resolved", addresses: [host] };
      try {
        // Name lookups cannot be cancelled.
        const addresses = await unlessAborted(lookup(host, { all: true }), signal);
        return { kind: "resolved", addresses: addresses.map(({ address }) => address) };
      } catch (error) {
        return failure(error);
      }
    },
    async connect(destination, signal) {
      try {
        const socket = await (isForwarded(destination)
          ? openProxy(destination.proxy, signal)
          : openSocket(destination, signal));
        socket.destroy();
        return { kind: "connected" };
      } catch (error) {
        return failure(error);
      }
    },
    async tls(destination, signal) {
      try {
        const socket = await openAnyTls(destination, signal);
        const observation = describeTls(socket);
        socket.destroy();
        return observation;
      } catch (error) {
        return failure(error);
      }
    },
    portProtocol: findPortProtocol,
  };
}

interface Greeting {
  readonly bytes: Buffer;
  /** TLS options of the probe. */
  readonly application: "h2" | "http/1.1";
}

async function findPortProtocol(destination: Destination, inTls: boolean, signal: AbortSignal): Promise<PortProtocol> {
  const http1: Greeting = {
    bytes: Buffer.from(`GET / HTTP/1.1\r\nHost: ${destination.host}\r\nConnection: close\r\n\r\n`),
    application: "http/1.1",
  };
  const http2: Greeting = { bytes: HTTP2_GREETING, application: "h2" };
  // Gateways support both protocols within TLS, so ours comes first.
  const greetings = inTls && destination.protocol !== "grpc" ? [http1, http2] : [http2, http1];
  let last: PortProtocol = { kind: "silent" };
  for (const greeting of greetings) {
    // A port that ignores one protocol may respond to the other.
    const answer = await converse(destination, inTls, greeting, signal);
    const portProtocol = Buffer.isBuffer(answer) ? interpret(answer) : answer;
    if (!isOpen(portProtocol)) return portProtocol;
    last = portProtocol;
  }
  if (inTls) return last;
  return (await answersTls(destination, limited(signal))) ? { kind: "tls" } : last;
}

function isOpen({ kind }: PortProtocol): boolean {
  return kind === "silent" || kind === "closed" || kind === "other";
}

const CONVERSATION_MS = 2_000;

function limited(signal: AbortSignal): AbortSignal {
  return AbortSignal.any([signal, AbortSignal.timeout(CONVERSATION_MS)]);
}

/** Alerts about a missing or refused client certificate. */
const CLIENT_CERTIFICATE_ALERT = /ALERT_(?:\w*CERTIFICATE|UNKNOWN_CA)/;

/** Beginning of the response; empty if the connection closed without one. Otherwise the reason. */
async function converse(
  destination: Destination,
  inTls: boolean,
  greeting: Greeting,
  signal: AbortSignal,
): Promise<Buffer | PortProtocol> {
  const until = limited(signal);
  try {
    const connection = inTls ? openAnyTls(destination, until, [greeting.application]) : openSocket(destination, until);
    // The loop destroys the socket, however it ends.
    const socket = addAbortSignal(until, await connection);
    socket.write(greeting.bytes);
    const chunks: Buffer[] = [];
    for await (const chunk of socket as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      if (saysEnough(Buffer.concat(chunks))) break;
    }
    return Buffer.concat(chunks);
  } catch (error) {
    if (codeOf(error) === "timeout" || until.aborted) return { kind: "silent" };
    return CLIENT_CERTIFICATE_ALERT.test(codeOf(error)) ? { kind: "client_certificate_refused" } : Buffer.alloc(0);
  }
}

/** Reads the whole HTTP/1 header, for the status and the content type. */
function saysEnough(answer: Buffer): boolean {
  if (answer.length >= MAXIMUM_ANSWER_BYTES) return true;
  return answer.toString("latin1", 0, 5) === "HTTP/" ? answer.includes("\r\n\r\n") : answer.length >= 9;
}

function interpret(answer: Buffer): PortProtocol {
  if (answer.length === 0) return { kind: "closed" };
  const text = answer.toString("latin1");
  const http1 = /^HTTP\/1\.[01] (\d{3})/.exec(text);
  if (http1 !== null) {
    const contentType = /\r\ncontent-type: *([^\r\n]*)/i.exec(text)?.[1] ?? "";
    return { kind: "http1", statusCode: Number(http1[1]), contentType: contentType.toLowerCase() };
  }
  if (answer.length >= 9 && answer[3] === SETTINGS_FRAME && answer.readUIntBE(0, 3) % 6 === 0) return { kind: "http2" };
  // A TLS 1.x alert or handshake record.
  if ((answer[0] === 0x15 || answer[0] === 0x16) && answer[1] === 0x03) return { kind: "tls" };
  return { kind: "other" };
}

// --- Connections -------------------------------------------------------------

/** Accepts every certificate here; a later step checks it. */
function openAnyTls(
  destination: Destination,
  signal: AbortSignal,
  applications: readonly string[] = destination.protocol === "grpc" ? ["h2", "http/1.1"] : ["http/1.1"],
): Promise<TLSSocket> {
  return openTls(destination, { applications, verify: false }, signal);
}

function describeTls(socket: TLSSocket): TlsObservation {
  const certificate = socket.getPeerCertificate();
  // The type is Error, but Node.js sets a code with the reason.
  const problem: unknown = socket.authorized ? undefined : socket.authorizationError;
  return {
    kind: "established",
    version: socket.getProtocol() ?? "TLS",
    application: typeof socket.alpnProtocol === "string" ? socket.alpnProtocol : undefined,
    problem: problem === undefined || problem === null ? undefined : textOf(problem),
    certificate: {
      subject: nameOf(certificate.subject),
      issuer: nameOf(certificate.issuer),
      names: (certificate.subjectaltname ?? "").slice(0, 200),
      validFrom: certificate.valid_from ?? "",
      validTo: certificate.valid_to ?? "",
    },
  };
}

function textOf(problem: unknown): string {
  return problem instanceof Error ? codeOf(problem) : typeof problem === "string" ? problem : "unknown";
}

/** The certificate may not have this field. */
function nameOf(entity: PeerCertificate["subject"] | undefined): string {
  return String(entity?.CN ?? entity?.O ?? "").slice(0, 200);
}

function failure(error: unknown): ProbeFailure {
  return { kind: "failed", code: codeOf(error), message: messageOf(error).slice(0, 200) };
}
