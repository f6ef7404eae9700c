/** Converts the error of a call to a `BlixardError` with the code, causes and hint from the node. */
import type { DescService } from "@bufbuild/protobuf";
import { type Client, Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { type ErrorDetail, ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";

export function fromRpcError(error: unknown): BlixardError {
  if (error instanceof BlixardError) return error;
  const failure = ConnectError.from(error);
  const [detail] = failure.findDetails(ErrorDetailSchema);
  if (detail !== undefined) return withDetail(failure, detail);
  // Our own error: the request could not be completed.
  return failure.cause instanceof BlixardError ? failure.cause : withoutDetail(failure);
}

/**
 * Connect opens a stream at once, but waits for it only when the caller reads the first message. A refusal before that
 * would be an unhandled rejection, which ends the process. With the returned transport, it fails the first read.
 */
export function deferRefusals(transport: Transport): Transport {
  return {
    unary: (...call) => transport.unary(...call),
    stream(...call) {
      const opening = transport.stream(...call);
      opening.catch(() => undefined);
      return opening;
    },
  };
}

/** @throws BlixardError instead of the errors of calls */
export async function translateRpcErrors<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw fromRpcError(error);
  }
}

/** The calls of this client throw `BlixardError`. */
export function createNodeClient<S extends DescService>(service: S, transport: Transport): Client<S> {
  const translating: Transport = {
    unary: (...call) => translateRpcErrors(() => transport.unary(...call)),
    async stream(...call) {
      const response = await translateRpcErrors(() => transport.stream(...call));
      return { ...response, message: translateStreamErrors(response.message) };
    },
  };
  return createClient(service, deferRefusals(translating));
}

async function* translateStreamErrors<T>(messages: AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    throw fromRpcError(error);
  }
}

/** Returns whether the connection broke before the answer, or the node is stopping. A retry may succeed. */
export function isInterrupted(error: unknown): boolean {
  const failure = ConnectError.from(error);
  const [detail] = failure.findDetails(ErrorDetailSchema);
  return detail === undefined ? withoutDetail(failure).code === "NODE_UNREACHABLE" : detail.code === "SHUTTING_DOWN";
}

function withDetail(failure: ConnectError, detail: ErrorDetail): BlixardError {
  const code = isErrorCode(detail.code) ? detail.code : undefined;
  // A newer node may send unknown codes. Keep the name for the user, and the fault for the exit code.
  const message = code !== undefined ? failure.rawMessage : `${failure.rawMessage} (${detail.code})`;
  return new BlixardError(code ?? codeOfFault(detail.fault), message, {
    cause: chainOf(detail.causes),
    hint: detail.hint || undefined,
    field: detail.field || undefined,
  });
}

/** Nested errors with these messages, outermost first. */
function chainOf(messages: readonly string[]): Error | undefined {
  return messages.reduceRight<Error | undefined>(
    (cause, message) => (cause === undefined ? new Error(message) : new Error(message, { cause })),
    undefined,
  );
}

function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(errorCodes, code);
}

function codeOfFault(fault: string): ErrorCode {
  return fault === "user" ? "INVALID_ARGUMENT" : "INTERNAL";
}

const CODES: Partial<Record<Code, ErrorCode>> = {
  // The client did not cancel, which is checked before, so the connection was interrupted.
  [Code.Canceled]: "NODE_UNREACHABLE",
  [Code.Aborted]: "NODE_UNREACHABLE",
  [Code.InvalidArgument]: "INVALID_ARGUMENT",
  [Code.DeadlineExceeded]: "DEADLINE_EXCEEDED",
  [Code.PermissionDenied]: "PERMISSION_DENIED",
  [Code.ResourceExhausted]: "TOO_MANY_REQUESTS",
  [Code.Unimplemented]: "UNIMPLEMENTED",
  [Code.Unauthenticated]: "UNAUTHENTICATED",
  [Code.Unavailable]: "NODE_UNREACHABLE",
};

const HINTS: Partial<Record<ErrorCode, string>> = {
  NODE_UNREACHABLE: "The node may be busy, restarting or cut off. Try again; its log shows what it does.",
  UNAUTHENTICATED: "Give the node's token with --token-file, or use its unix socket (--data-dir).",
  UNIMPLEMENTED: "The node is older than this CLI. Upgrade it to the same version.",
  DEADLINE_EXCEEDED: "Try again. The node's log has the reason.",
};

/** Codes of OpenSSL for a certificate that was refused. */
const REFUSED_CERTIFICATE = /^(?:CERT|DEPTH_ZERO)_/;

/** Returns whether TLS has refused the other side's certificate because of who signed it. */
export function isUnknownAuthority(error: unknown): boolean {
  return /^(?:SELF_SIGNED_|UNABLE_TO_|CERT_SIGNATURE_FAILURE$)/.test(systemCodeOf(error) ?? "");
}

function withoutDetail(failure: ConnectError): BlixardError {
  if (isUnknownAuthority(failure.cause)) {
    return new BlixardError("NODE_UNREACHABLE", "the certificate of the node is from an unknown authority", {
      cause: failure.cause,
      hint: "Check that the address belongs to this cluster. A node that was off while the certificate authorities were replaced needs a token: run `blixard cluster token create --role node --name NODE` on a server, and start the node once with --join.",
    });
  }
  if (REFUSED_CERTIFICATE.test(systemCodeOf(failure.cause) ?? "")) {
    return new BlixardError("NODE_UNREACHABLE", "the certificate of the node was refused", {
      cause: failure.cause,
      hint: "Compare the clocks of both machines, and check that the address belongs to this cluster.",
    });
  }
  const systemCode = systemCodeOf(failure.cause);
  // Only these prove that nobody listens.
  if (systemCode === "ECONNREFUSED" || systemCode === "ENOENT") {
    return new BlixardError("NODE_UNREACHABLE", "the node does not answer", {
      cause: failure.cause,
      hint: "Check whether the node is running; `blixard node run` starts it.",
    });
  }
  const code = isConnectionFailure(failure) ? "NODE_UNREACHABLE" : (CODES[failure.code] ?? "INTERNAL");
  const message = code === "NODE_UNREACHABLE" ? "the node does not answer" : failure.rawMessage;
  return new BlixardError(code, message, {
    cause: failure.cause ?? (code === "NODE_UNREACHABLE" ? failure : undefined),
    hint: HINTS[code],
  });
}

/** Connect reports these as internal errors. They mean that the stream ended before the end of the response. */
const CUT_OFF = /^(?:http\/2 stream closed|protocol error: (?:missing status|missing EndStream|incomplete envelope))/;

/** Returns whether the response was cut off, or a socket error is among the failure's causes. */
function isConnectionFailure(failure: ConnectError): boolean {
  if (failure.code === Code.Internal && CUT_OFF.test(failure.rawMessage)) return true;
  let error: unknown = failure;
  for (let depth = 0; depth < 8 && error instanceof Error; depth++) {
    if ("syscall" in error) return true;
    if ("code" in error && typeof error.code === "string" && /^(ERR_(HTTP2|STREAM)_|ECONNRESET$)/.test(error.code))
      return true;
    error = error.cause;
  }
  return false;
}
