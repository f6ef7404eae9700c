/**
 * Classifies failed calls to etcd: the error for callers, whether the request certainly had no effect, and whether a
 * retry can help.
 *
 * A request certainly had no effect only if it was never sent, or if the member returned an error that it only returns
 * before, or instead of, applying a change. After any other error (a deadline, a broken connection, "request timed
 * out", "leader changed", a stopping member), the write may have happened.
 */
import { type ServiceError, status } from "@grpc/grpc-js";
import { BlixardError, type BlixardErrorOptions, type ErrorCode } from "#base/errors.ts";
import { MAXIMUM_OPERATIONS } from "../../kv/key-value-limits.ts";

export interface CallFailure {
  readonly code: ErrorCode;
  /** The request certainly had no effect. */
  readonly withoutEffect: boolean;
  /** The same request may succeed later. */
  readonly transient: boolean;
  readonly hint?: string | undefined;
  readonly cause: unknown;
}

/** The request never left this process. */
export class NotSentError extends Error {}

const QUORUM_HINT =
  "Nothing can be changed until a majority of the servers is reachable. Start the missing servers, which `blixard cluster status` shows, or repair the network. If they are gone for good, see `blixard cluster recover --help`.";

interface Rule {
  readonly grpc: number;
  readonly text: RegExp;
  readonly code: ErrorCode;
  readonly transient?: boolean;
  readonly hint?: string | undefined;
}

/** Errors that prove that nothing was changed. The texts are from etcd (api/v3rpc/rpctypes) and grpc-js. */
const provenRules: readonly Rule[] = [
  { grpc: status.UNAVAILABLE, text: /etcdserver: no leader/, code: "QUORUM_LOST", transient: true, hint: QUORUM_HINT },
  { grpc: status.UNAVAILABLE, text: /not supported for learner/, code: "STORE_UNAVAILABLE", transient: true },
  { grpc: status.UNAVAILABLE, text: /No connection established/, code: "STORE_UNAVAILABLE", transient: true },
  // Membership changes that must wait for another one, or for a member to catch up.
  { grpc: status.UNAVAILABLE, text: /unhealthy cluster/, code: "STORE_CONFLICT", transient: true },
  {
    grpc: status.FAILED_PRECONDITION,
    text: /member|learner|leader|Peer URLs/,
    code: "STORE_CONFLICT",
    transient: true,
  },
  { grpc: status.NOT_FOUND, text: /member not found/, code: "STORE_CONFLICT" },
  { grpc: status.RESOURCE_EXHAUSTED, text: /too many requests/, code: "STORE_UNAVAILABLE", transient: true },
  {
    grpc: status.RESOURCE_EXHAUSTED,
    text: /database space exceeded/,
    code: "STORE_FULL",
    hint: "Delete VMs or images that are not needed, or raise the store's quota.",
  },
  { grpc: status.INVALID_ARGUMENT, text: /request is too large/, code: "REQUEST_TOO_LARGE" },
  {
    grpc: status.INVALID_ARGUMENT,
    text: /too many operations in txn request/,
    code: "CONFIG_INVALID",
    hint: `Start every member of your etcd with --max-txn-ops=${MAXIMUM_OPERATIONS}.`,
  },
  { grpc: status.INVALID_ARGUMENT, text: /./, code: "INVALID_ARGUMENT" },
  { grpc: status.OUT_OF_RANGE, text: /compacted|future revision/, code: "STORE_COMPACTED" },
  { grpc: status.NOT_FOUND, text: /requested lease not found/, code: "LEASE_LOST" },
  {
    grpc: status.PERMISSION_DENIED,
    text: /./,
    code: "STORE_UNAVAILABLE",
    hint: "Let this node's user read and write keys below /blixard/ in etcd.",
  },
  {
    grpc: status.UNAUTHENTICATED,
    text: /./,
    code: "STORE_UNAVAILABLE",
    hint: "Give the credentials that etcd asks for.",
  },
  { grpc: status.UNIMPLEMENTED, text: /./, code: "STORE_UNAVAILABLE", hint: "Use etcd 3.4 or newer." },
  { grpc: status.DATA_LOSS, text: /corrupt/, code: "STORE_CORRUPT" },
];

export function classifyFailure(error: unknown): CallFailure {
  if (error instanceof NotSentError) {
    return { code: "STORE_UNAVAILABLE", withoutEffect: true, transient: true, cause: error };
  }
  if (!isServiceError(error)) {
    return { code: "INTERNAL", withoutEffect: false, transient: false, cause: error };
  }
  // There was a response, so a write has happened. A retry would give the same response.
  if (isAnswerTooLarge(error)) {
    return { code: "REQUEST_TOO_LARGE", withoutEffect: false, transient: false, cause: error };
  }
  const rule = provenRules.find(({ grpc, text }) => grpc === error.code && text.test(error.details));
  if (rule !== undefined) return { transient: false, ...rule, withoutEffect: true, cause: error };
  return { code: "STORE_UNAVAILABLE", withoutEffect: false, transient: true, cause: error };
}

/** Returns whether the response exceeded this client's limit. If so, request less. */
export function isAnswerTooLarge(error: unknown): boolean {
  return isServiceError(error) && error.code === status.RESOURCE_EXHAUSTED && /larger than max/.test(error.details);
}

export function readError(what: string, failure: CallFailure): BlixardError {
  return new BlixardError(failure.code, messageOf(what, failure), detailsOf({ ...failure, withoutEffect: true }));
}

/** Returns a handler for the error of a call that can be repeated. */
export function failedTo(what: string): (error: unknown) => never {
  return (error) => {
    throw readError(what, classifyFailure(error));
  };
}

/** Returns the error of a write. Without proof that it had no effect, its outcome is unknown. */
export function writeError(what: string, failure: CallFailure): BlixardError {
  if (failure.withoutEffect) return readError(what, failure);
  return new BlixardError("STORE_OUTCOME_UNKNOWN", `${what}: it may or may not have happened`, detailsOf(failure));
}

/** Name of the gRPC status of a failed call, from the error or its causes: `UNAVAILABLE`. */
export function statusNameOf(error: unknown): string | undefined {
  for (let one = error; one instanceof Error; one = one.cause) {
    if (isServiceError(one)) return status[one.code];
  }
  return undefined;
}

const explanations: Partial<Record<ErrorCode, string>> = {
  STORE_UNAVAILABLE: "the store does not answer",
  QUORUM_LOST: "the servers of the cluster have lost their quorum",
  CONFIG_INVALID: "etcd allows too few operations in one transaction",
  STORE_FULL: "the store's database is full",
  STORE_COMPACTED: "the revision has been compacted, list again",
  LEASE_LOST: "the lease has expired",
};

function messageOf(what: string, { code }: CallFailure): string {
  return code in explanations ? `${what}: ${explanations[code]}` : `${what} failed`;
}

function detailsOf({ cause, hint, code, withoutEffect }: CallFailure): BlixardErrorOptions {
  const usual = code === "STORE_UNAVAILABLE" ? (withoutEffect ? UNAVAILABLE_HINT : UNKNOWN_HINT) : undefined;
  return { cause, hint: hint ?? usual };
}

const UNAVAILABLE_HINT =
  "Try again in a few seconds. If the problem persists, see `blixard cluster status` and the log of the node.";
const UNKNOWN_HINT =
  "Send the request again with the same operation id, which does no harm, or check whether the change was made.";

function isServiceError(error: unknown): error is ServiceError {
  return error instanceof Error && "code" in error && "details" in error && typeof error.code === "number";
}
