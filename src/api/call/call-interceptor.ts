/**
 * Wraps every handler: checks the role in its project, converts its errors, ends the call when its signal is aborted (even if the handler ignores
 * this), and writes the audit log for accepted changes. `call-gate.ts` handles Connect's own errors before a handler
 * runs.
 */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Interceptor, StreamResponse } from "@connectrpc/connect";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import { beginAudit } from "./audit.ts";
import { type CallRequest, enterProject, type ProjectDirectory } from "./call-project.ts";
import { callKey, type Call } from "./call.ts";
import { createSignedCheck } from "./check-signed.ts";
import { FULL_DISK_HINT, writeDataTime } from "#wire/data-time.ts";
import { writeRefusedKeysHeader, writeServersHeader } from "#wire/servers-header.ts";
import { isUnexpected, toConnectError } from "./errors.ts";
import { paced } from "./guest-traffic.ts";
import { hideDetails, hideErrorDetails, type Reader, readerOf } from "./hide-details.ts";
import { describeRequest } from "./request-attributes.ts";

/** These errors are about objects that this node reads from its copy of the store. */
const MISSING: ReadonlySet<ErrorCode> = new Set([
  "VM_NOT_FOUND",
  "IMAGE_NOT_FOUND",
  "NODE_NOT_FOUND",
  "TOKEN_NOT_FOUND",
  "USER_NOT_FOUND",
]);

/** A full disk causes these errors, because it ends the node's member of the store. */
const STORE_TROUBLES: ReadonlySet<ErrorCode> = new Set([
  "STORE_UNAVAILABLE",
  "STORE_OUTCOME_UNKNOWN",
  "QUORUM_LOST",
  "NOT_LEADER",
]);

/** A server opens its watch again whenever it changes to another member of the store. That is not a lost quorum. */
const RECONNECTION_MS = 3000;

/** Calls need these facts about the cluster. Responses have the first four in their headers. */
export interface ClusterNews {
  /** Returns this node's ID while it has a member of the store, and its disk is full. */
  readonly fullServerId?: () => string | undefined;
  /** Returns the time since which this node no longer follows the cluster's state. Undefined: it does. */
  readonly outdatedSinceMs?: (graceMs?: number) => number | undefined;
  /** `host:port` of all servers. */
  readonly serverAddresses?: () => readonly string[];
  /** Fingerprints of the keys of removed servers. */
  readonly refusedKeys?: () => readonly string[];
  /** Undefined on a node that forwards its calls. */
  readonly projects?: () => ProjectDirectory | undefined;
}

export function createCallInterceptor(
  logger: Logger,
  { fullServerId, outdatedSinceMs, serverAddresses, refusedKeys, projects }: ClusterNews,
): Interceptor {
  const checkSigned = createSignedCheck();

  function describe(error: unknown, reader: Reader | undefined): unknown {
    if (isUnexpected(error)) logger.error("a call failed with an unexpected error", {}, error);
    const known = isMissing(error) && outdatedSinceMs?.() !== undefined ? mayExist(error) : error;
    return hideErrorDetails(toConnectError(withFullDisk(known, fullServerId?.())), reader);
  }

  const readerFor = (call: Call | undefined): Reader | undefined => readerOf(call, projects?.());

  async function* relay(
    messages: AsyncIterable<MessageShape<DescMessage>>,
    { signal, method }: Pick<CallRequest, "signal" | "method">,
    call: Call | undefined,
  ): AsyncGenerator<MessageShape<DescMessage>> {
    const iterator = messages[Symbol.asyncIterator]();
    try {
      for (;;) {
        const next = await unlessAborted(iterator.next(), signal);
        if (next.done === true) return;
        yield hideDetails(method.output, next.value, readerFor(call));
      }
    } catch (error) {
      throw describe(error, readerFor(call));
    } finally {
      // This is not awaited, because a handler that hangs must not keep the call open.
      iterator.return?.().catch(() => undefined);
    }
  }

  return (next) => async (request) => {
    const call = request.contextValues.get(callKey);
    if (call !== undefined) call.reachedHandler = true;
    if (!request.stream) call?.span?.setAttributes(describeRequest(request.message));
    try {
      const audit = beginAudit(logger, call, enterProject(checkSigned(request, call), call, projects?.()));
      const response = await unlessAborted(next(withPace(audit.request, call)), request.signal);
      audit.accepted();
      writeDataTime(response.header, outdatedSinceMs?.(RECONNECTION_MS), fullServerId?.());
      if (call?.caller.principal.kind === "user") {
        writeServersHeader(response.header, serverAddresses?.() ?? []);
        writeRefusedKeysHeader(response.header, refusedKeys?.() ?? []);
      }
      if (response.stream) return withPace({ ...response, message: relay(response.message, request, call) }, call);
      return { ...response, message: hideDetails(request.method.output, response.message, readerFor(call)) };
    } catch (error) {
      throw describe(error, readerFor(call));
    }
  };
}

function withPace<T extends CallRequest | StreamResponse>(part: T, call: Call | undefined): T {
  return part.stream && call?.pace !== undefined ? { ...part, message: paced(part.message, call.pace) } : part;
}

function isMissing(error: unknown): error is BlixardError {
  return error instanceof BlixardError && MISSING.has(error.code);
}

/** With old data, nobody knows that: it may have been created since, even by this caller. */
function mayExist(cause: BlixardError): BlixardError {
  return new BlixardError("STORE_UNAVAILABLE", `${cause.message}, but this node's data is old`, {
    cause,
    hint: "Try again in a few seconds.",
  });
}

/** The code stays, because it tells callers whether they may repeat the request. */
function withFullDisk(error: unknown, nodeId: string | undefined): unknown {
  if (nodeId === undefined || !(error instanceof BlixardError) || !STORE_TROUBLES.has(error.code)) return error;
  const hint = error.code === "STORE_OUTCOME_UNKNOWN" ? `${FULL_DISK_HINT} ${error.hint ?? ""}` : FULL_DISK_HINT;
  return new BlixardError(error.code, `the disk of ${nodeId} is full: ${error.message}`, { cause: error.cause, hint });
}
