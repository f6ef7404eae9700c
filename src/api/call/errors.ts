/**
 * Converts errors for callers: a gRPC status and a `blixard.v1.ErrorDetail`. Our own errors are returned with all
 * details. For any other error, the caller only gets a trace ID.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { BlixardError, causeChain, errorCodes, type ErrorCode } from "#base/errors.ts";
import { explainSystemError } from "#base/system-error.ts";

type StatusName = (typeof errorCodes)[ErrorCode]["grpc"];

const codeOfStatus: Readonly<Record<StatusName, Code>> = {
  INVALID_ARGUMENT: Code.InvalidArgument,
  NOT_FOUND: Code.NotFound,
  ALREADY_EXISTS: Code.AlreadyExists,
  FAILED_PRECONDITION: Code.FailedPrecondition,
  ABORTED: Code.Aborted,
  OUT_OF_RANGE: Code.OutOfRange,
  PERMISSION_DENIED: Code.PermissionDenied,
  UNAUTHENTICATED: Code.Unauthenticated,
  RESOURCE_EXHAUSTED: Code.ResourceExhausted,
  UNIMPLEMENTED: Code.Unimplemented,
  DEADLINE_EXCEEDED: Code.DeadlineExceeded,
  CANCELLED: Code.Canceled,
  UNAVAILABLE: Code.Unavailable,
  DATA_LOSS: Code.DataLoss,
  INTERNAL: Code.Internal,
};
const statusOfCode = new Map(Object.entries(codeOfStatus).map(([name, code]) => [code, name]));

/** gRPC name: `NOT_FOUND`. */
export function statusNameOf(error: ConnectError): string {
  return statusOfCode.get(error.code) ?? "UNKNOWN";
}

// gRPC clients accept headers and trailers of 8 to 16 KiB, and base64 adds a third.
const MAXIMUM_TEXT_LENGTH = 512;
const MAXIMUM_CAUSES = 8;

/** Converts any error to a ConnectError. Returns existing ones unchanged. */
export function toConnectError(error: unknown): ConnectError {
  if (error instanceof ConnectError) return completeConnectError(error);
  const known = explain(error);
  if (known !== undefined) return fromBlixardError(known);
  const hidden = new BlixardError("INTERNAL", "an error that Blixard did not expect", {
    hint: "This is a bug in Blixard. Please report it with the details from the node's log.",
  });
  const shown = fromBlixardError(hidden);
  shown.cause = error;
  return shown;
}

/** Returns whether the error's details are hidden from the caller. */
export function isUnexpected(error: unknown): boolean {
  return !(error instanceof ConnectError) && explain(error) === undefined;
}

function explain(error: unknown): BlixardError | undefined {
  if (error instanceof BlixardError) return explainSystemError(error) ?? error;
  if (!(error instanceof Error)) return undefined;
  // These are the default reasons of an AbortSignal.
  if (error.name === "AbortError") return new BlixardError("CANCELLED", "the call was cancelled");
  if (error.name === "TimeoutError") return new BlixardError("DEADLINE_EXCEEDED", error.message);
  return explainSystemError(error);
}

function fromBlixardError(error: BlixardError): ConnectError {
  const detail: MessageInitShape<typeof ErrorDetailSchema> = {
    code: error.code,
    hint: shorten(error.hint ?? ""),
    causes: causeChain(error)
      .slice(1, MAXIMUM_CAUSES + 1)
      .map(shorten),
    field: shorten(error.field ?? ""),
    fault: error.fault,
  };
  const code = codeOfStatus[errorCodes[error.code].grpc];
  return new ConnectError(shorten(error.message), code, undefined, [{ desc: ErrorDetailSchema, value: detail }], error);
}

/** Improves Connect's own errors about a request: adds a detail and corrects misleading statuses. */
export function completeConnectError(error: ConnectError): ConnectError {
  if (error.details.length > 0) return error;
  const described = describeProtocolError(error);
  const { code, details } = fromBlixardError(described);
  // It must be the same object, because Connect is about to send it.
  return Object.assign(error, { code, rawMessage: described.message, details, cause: described });
}

const codeOfConnectCode: ReadonlyMap<Code, ErrorCode> = new Map([
  [Code.InvalidArgument, "INVALID_ARGUMENT"],
  [Code.ResourceExhausted, "REQUEST_TOO_LARGE"],
  [Code.Unimplemented, "UNIMPLEMENTED"],
  [Code.Canceled, "CANCELLED"],
  [Code.Aborted, "CANCELLED"],
  [Code.DeadlineExceeded, "DEADLINE_EXCEEDED"],
]);

/** Connect reports an undecodable message as internal, and a missing one as unimplemented. */
const protocolCodes: readonly (readonly [RegExp, ErrorCode])[] = [
  [/^(parse binary|protocol error|decompression failed|received compressed envelope)/, "INVALID_ARGUMENT"],
  [/^http\/2 stream closed/, "CANCELLED"],
];

function describeProtocolError(error: ConnectError): BlixardError {
  const message = shorten(error.rawMessage);
  const code =
    protocolCodes.find(([pattern]) => pattern.test(error.rawMessage))?.[1] ??
    codeOfConnectCode.get(error.code) ??
    "INTERNAL";
  const hints: Partial<Record<ErrorCode, string>> = {
    INVALID_ARGUMENT: "Compare the request with the definition of the service in proto/blixard/v1.",
    REQUEST_TOO_LARGE: "Send a smaller message.",
    DEADLINE_EXCEEDED: "Allow more time, or check the node's health.",
  };
  return new BlixardError(code, message, { hint: hints[code] });
}

function shorten(text: string): string {
  return text.length > MAXIMUM_TEXT_LENGTH ? `${text.slice(0, MAXIMUM_TEXT_LENGTH)}…` : text;
}
