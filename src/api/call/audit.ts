/**
 * The audit log: one event for each accepted call that changes something, for each opened console, and for each call of
 * a known caller that was denied. Events contain the target of the call, not its content.
 */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Command } from "#gen/api/blixard/v1/guest_pb.ts";
import { LogLevel, type CreateTraceRuleRequest, type SetLogLevelRequest } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { CreateVmSnapshotRequest } from "#gen/api/blixard/v1/vm_pb.ts";
import { audit } from "#gen/telemetry/events.ts";
import { describePrincipal } from "#model/access/principal.ts";
import { formatDuration } from "#base/quantity.ts";
import { programOfCommand } from "#base/shell-words.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import type { Logger } from "#telemetry/port.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import { type CallRequest, changeFirst } from "./call-project.ts";
import type { Call } from "./call.ts";
import { fieldsOf, textOf } from "./request-attributes.ts";

const SUBJECT_FIELDS = ["vm", "name", "node", "ruleId"] as const;

export interface CallAudit {
  /** The message for the handler. */
  readonly request: CallRequest;
  /** The handler has responded. */
  accepted(): void;
}

/** Calls that change nothing are not logged. */
export function beginAudit(logger: Logger, call: Call | undefined, request: CallRequest): CallAudit {
  if (call?.rules.audited !== true) return { request, accepted: () => undefined };
  // A command has its effect even if its call fails later.
  if (!request.stream && call.rules.unrepeatable) {
    recordAudit(logger, call, request.message);
    return { request, accepted: () => undefined };
  }
  if (!request.stream) return { request, accepted: () => recordAudit(logger, call, request.message) };
  let first: MessageShape<DescMessage> | undefined;
  // These streams count as accepted when they begin.
  const atOnce = request.method.methodKind === "bidi_streaming" || call.rules.unrepeatable;
  const messages = changeFirst(request.message, (message) => {
    first = message;
    if (atOnce) recordAudit(logger, call, message);
    return message;
  });
  return {
    request: { ...request, message: messages },
    accepted: () => (atOnce ? undefined : recordAudit(logger, call, first)),
  };
}

/** These limits apply to each caller. All strangers count as one. */
export const denialLimits = { burst: 200, perSecond: 10 } as const;

/**
 * Audit records ignore the log's rate limit, so a flood of denied calls could push the records of others out of every
 * queue. `blixard.grpc.server.rejected` counts all denials, and the log says whose are missing.
 */
export function createDenialAudit(logger: Logger, monotonicMs: () => number): (call: Call) => void {
  const rates = new Map<string, TokenBucket>();
  return (call) => {
    const caller = describePrincipal(call.caller.principal);
    const { burst, perSecond } = denialLimits;
    const rate = rates.getOrInsertComputed(caller, () => createTokenBucket(burst, perSecond, monotonicMs));
    if (rate.take()) return auditDenial(logger, call);
    logger.warn(`too many calls of ${caller} were denied, so the audit leaves this one out`, {
      "network.peer.address": call.peerAddress,
    });
  };
}

/**
 * A known caller lacks the role, or someone used an invalid certificate or token. The target is unknown if the
 * body was not read.
 */
function auditDenial(logger: Logger, call: Call): void {
  logger.event(audit, `${call.method?.name ?? call.rpcMethod}: denied`, {
    ...describeCall(call),
    "blixard.audit.outcome": "denied",
    "blixard.audit.detail": textOf(call.refusal?.error.message ?? call.failure?.rawMessage),
  });
}

function recordAudit(logger: Logger, call: Call, request: MessageShape<DescMessage> | undefined): void {
  const fields = request === undefined ? {} : fieldsOf(request);
  const subject = SUBJECT_FIELDS.map((name) => textOf(fields[name])).find((text) => text !== undefined);
  const action = call.method?.name ?? call.rpcMethod;
  logger.event(audit, `${action}${subject === undefined ? "" : ` ${subject}`}: accepted`, {
    ...describeCall(call),
    "blixard.audit.outcome": "accepted",
    "blixard.audit.subject": subject,
    "blixard.audit.detail": request && detailOf(request),
    "blixard.operation.id": textOf(fields["operationId"]),
  });
}

function describeCall({ rpcMethod, caller, selection, peerAddress }: Call) {
  return {
    "blixard.audit.action": rpcMethod,
    "blixard.audit.caller": describePrincipal(caller.principal),
    "blixard.audit.forwarded_by": caller.forwardedBy,
    "blixard.project.name": textOf(selection?.project),
    "blixard.grpc.listener": caller.listener,
    "network.peer.address": peerAddress,
  };
}

function detailOf(request: MessageShape<DescMessage>): string | undefined {
  switch (request.$typeName) {
    case "blixard.v1.SetLogLevelRequest":
      return createEnumCodec(LogLevel).fromWire((request as SetLogLevelRequest).level);
    case "blixard.v1.CreateTraceRuleRequest": {
      const { duration } = request as CreateTraceRuleRequest;
      return duration === undefined ? undefined : formatDuration(Number(duration.seconds) * 1_000);
    }
    case "blixard.v1.CreateVmSnapshotRequest":
    case "blixard.v1.RestoreVmSnapshotRequest":
    case "blixard.v1.DeleteVmSnapshotRequest":
      return textOf((request as CreateVmSnapshotRequest).name);
    case "blixard.v1.ExecRequest":
    case "blixard.v1.RunCommandRequest":
      return textOf(programOfCommand((fieldsOf(request)["command"] as Command | undefined)?.arguments ?? []));
    case "blixard.v1.ConnectPortRequest":
      return `port ${Number(fieldsOf(request)["port"])}`;
    case "blixard.v1.SignalCommandRequest":
      return textOf(fieldsOf(request)["signal"]);
    case "blixard.v1.ReadFilesRequest":
    case "blixard.v1.WriteFilesRequest":
      return textOf(fieldsOf(request)["path"]);
    default:
      return undefined;
  }
}
