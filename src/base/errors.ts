/**
 * Blixard's only error type, and the table of its codes.
 *
 * Every failure that leaves a folder of `src/` is a `BlixardError`: a code that users can search for, who caused it,
 * what went wrong in one sentence, and what to do next. Callers wrap errors (`cause`) to add context. The API converts
 * `fault` and `grpc` to its response in one place, the CLI converts `fault` to an exit code in one place.
 */

/**
 * Names who caused the error and can fix it: the caller (`user`), an operator (`operator`), or Blixard's developers
 * (`system`).
 */
export type Fault = "user" | "operator" | "system";

interface ErrorDefinition {
  readonly fault: Fault;
  /** gRPC status of this code. */
  readonly grpc:
    | "INVALID_ARGUMENT"
    | "NOT_FOUND"
    | "ALREADY_EXISTS"
    | "FAILED_PRECONDITION"
    | "ABORTED"
    | "OUT_OF_RANGE"
    | "PERMISSION_DENIED"
    | "UNAUTHENTICATED"
    | "RESOURCE_EXHAUSTED"
    | "UNIMPLEMENTED"
    | "DEADLINE_EXCEEDED"
    | "CANCELLED"
    | "UNAVAILABLE"
    | "DATA_LOSS"
    | "INTERNAL";
}

const user = (grpc: ErrorDefinition["grpc"]): ErrorDefinition => ({ fault: "user", grpc });
const operator = (grpc: ErrorDefinition["grpc"]): ErrorDefinition => ({ fault: "operator", grpc });
const system = (grpc: ErrorDefinition["grpc"]): ErrorDefinition => ({ fault: "system", grpc });

/** All codes. Never reuse a code with another meaning. */
export const errorCodes = {
  // Requests
  INVALID_ARGUMENT: user("INVALID_ARGUMENT"),
  REQUEST_TOO_LARGE: user("RESOURCE_EXHAUSTED"),
  UNAUTHENTICATED: user("UNAUTHENTICATED"),
  PERMISSION_DENIED: user("PERMISSION_DENIED"),
  CERTIFICATE_INVALID: user("UNAUTHENTICATED"),
  CERTIFICATE_NOT_ISSUED: operator("FAILED_PRECONDITION"),
  TOKEN_INVALID: user("UNAUTHENTICATED"),
  UNIMPLEMENTED: user("UNIMPLEMENTED"),
  SERVICE_NOT_FOUND: user("NOT_FOUND"),
  CANCELLED: user("CANCELLED"),
  TOO_MANY_REQUESTS: user("RESOURCE_EXHAUSTED"),
  DEADLINE_EXCEEDED: system("DEADLINE_EXCEEDED"),
  // Objects of any kind
  OBJECT_NOT_FOUND: user("NOT_FOUND"),
  OBJECT_NAME_TAKEN: user("ALREADY_EXISTS"),
  OBJECT_IN_USE: user("FAILED_PRECONDITION"),
  OBJECT_CHANGED: user("ABORTED"),
  VALUE_TAKEN: user("ALREADY_EXISTS"),
  // Projects
  QUOTA_EXCEEDED: user("RESOURCE_EXHAUSTED"),
  // Virtual machines
  VM_NOT_FOUND: user("NOT_FOUND"),
  VM_NAME_TAKEN: user("ALREADY_EXISTS"),
  VM_STATE_CONFLICT: user("FAILED_PRECONDITION"),
  VM_TRANSITION_ILLEGAL: user("FAILED_PRECONDITION"),
  VM_NOT_ON_NODE: user("FAILED_PRECONDITION"),
  VM_FAILED: user("FAILED_PRECONDITION"),
  JOB_FAILED: user("FAILED_PRECONDITION"),
  JOB_RUNNING: user("FAILED_PRECONDITION"),
  JOB_START_REFUSED: user("FAILED_PRECONDITION"),
  GROUP_STATE_CONFLICT: user("FAILED_PRECONDITION"),
  RELEASE_FAILED: user("FAILED_PRECONDITION"),
  DELETION_PROTECTED: user("FAILED_PRECONDITION"),
  DISK_NOT_GROWN: user("FAILED_PRECONDITION"),
  DISK_NOT_MOUNTABLE: user("FAILED_PRECONDITION"),
  DISK_WOULD_BE_LOST: user("FAILED_PRECONDITION"),
  VOLUME_NOT_CARRIED: user("FAILED_PRECONDITION"),
  APPLY_IN_PROGRESS: user("ABORTED"),
  APPLY_FAILED: user("FAILED_PRECONDITION"),
  APPLY_NOT_UNDOABLE: user("FAILED_PRECONDITION"),
  STACK_CONFLICT: user("FAILED_PRECONDITION"),
  OPERATION_ID_REUSED: user("ALREADY_EXISTS"),
  SNAPSHOT_NOT_FOUND: user("NOT_FOUND"),
  SNAPSHOT_NAME_TAKEN: user("ALREADY_EXISTS"),
  SNAPSHOT_UNSUPPORTED: user("FAILED_PRECONDITION"),
  SECRET_UNAVAILABLE: user("FAILED_PRECONDITION"),
  // Images
  IMAGE_NOT_FOUND: user("NOT_FOUND"),
  IMAGE_NAME_TAKEN: user("ALREADY_EXISTS"),
  IMAGE_IN_USE: user("FAILED_PRECONDITION"),
  IMAGE_INVALID: user("INVALID_ARGUMENT"),
  IMAGE_CORRUPT: operator("DATA_LOSS"),
  TEMPLATE_UNSUPPORTED: user("FAILED_PRECONDITION"),
  SAVED_STATE_UNUSABLE: operator("FAILED_PRECONDITION"),
  DOWNLOAD_FAILED: system("UNAVAILABLE"),
  DOWNLOAD_REFUSED: user("FAILED_PRECONDITION"),
  // Backups
  BACKUP_NOT_FOUND: user("NOT_FOUND"),
  BACKUP_DAMAGED: operator("DATA_LOSS"),
  /**
   * This is not `BACKUP_DAMAGED`, which makes a backup expire: a user can replace the image or a volume of a restore.
   */
  BACKUP_DOES_NOT_FIT: user("FAILED_PRECONDITION"),
  /** The bucket has the data, but must restore it before it can be read. It does not make a backup expire either. */
  BACKUP_ARCHIVED: operator("FAILED_PRECONDITION"),
  BACKUP_TOO_NEW: operator("FAILED_PRECONDITION"),
  BACKUP_INTERRUPTED: system("ABORTED"),
  BACKUP_KEY_WRONG: user("FAILED_PRECONDITION"),
  BACKUP_TARGET_UNAVAILABLE: operator("FAILED_PRECONDITION"),
  BACKUP_TARGET_REFUSED: operator("FAILED_PRECONDITION"),
  BACKUP_TARGET_TAKEN: user("ALREADY_EXISTS"),
  BACKUP_TARGET_FULL: operator("RESOURCE_EXHAUSTED"),
  // Notifiers
  RECEIVER_UNAVAILABLE: user("FAILED_PRECONDITION"),
  RECEIVER_REFUSED: user("FAILED_PRECONDITION"),
  // Private networks
  NETWORK_FULL: user("RESOURCE_EXHAUSTED"),
  NETWORK_UNSUPPORTED: operator("FAILED_PRECONDITION"),
  // Nodes and the cluster
  NODE_NOT_FOUND: user("NOT_FOUND"),
  NODE_IN_USE: user("FAILED_PRECONDITION"),
  NODE_NOT_DRAINED: user("FAILED_PRECONDITION"),
  NODE_ID_TAKEN: user("ALREADY_EXISTS"),
  CONTEXT_NOT_FOUND: user("NOT_FOUND"),
  TOKEN_NOT_FOUND: user("NOT_FOUND"),
  USER_NOT_FOUND: user("NOT_FOUND"),
  MEMBER_REMOVED: operator("FAILED_PRECONDITION"),
  NOT_LEADER: system("UNAVAILABLE"),
  SERVER_REQUIRED: user("FAILED_PRECONDITION"),
  REPLACEMENT_IN_PROGRESS: user("FAILED_PRECONDITION"),
  CLUSTER_KEY_MISSING: operator("FAILED_PRECONDITION"),
  CLUSTER_TEST_FAILED: operator("FAILED_PRECONDITION"),
  SNAPSHOT_INVALID: operator("DATA_LOSS"),
  PROBLEM_NOT_FOUND: user("NOT_FOUND"),
  TRACE_NOT_FOUND: user("NOT_FOUND"),
  TRACE_RULE_NOT_FOUND: user("NOT_FOUND"),
  // Configuration and start-up
  USAGE: user("INVALID_ARGUMENT"),
  CONFIG_INVALID: operator("INVALID_ARGUMENT"),
  CONFIG_UNREADABLE: operator("NOT_FOUND"),
  TOOL_MISSING: operator("FAILED_PRECONDITION"),
  TOOL_TOO_OLD: operator("FAILED_PRECONDITION"),
  TOOL_FAILED: operator("FAILED_PRECONDITION"),
  PORT_TAKEN: operator("FAILED_PRECONDITION"),
  DATA_DIRECTORY_LOCKED: operator("FAILED_PRECONDITION"),
  DATA_DIRECTORY_COPIED: operator("FAILED_PRECONDITION"),
  DATA_DIRECTORY_CORRUPT: operator("DATA_LOSS"),
  DATA_DIRECTORY_UNUSABLE: operator("FAILED_PRECONDITION"),
  DISK_FULL: operator("RESOURCE_EXHAUSTED"),
  DISK_MISSING: operator("DATA_LOSS"),
  RESOURCES_EXHAUSTED: operator("RESOURCE_EXHAUSTED"),
  FILE_UNUSABLE: operator("FAILED_PRECONDITION"),
  NODE_UNREACHABLE: operator("UNAVAILABLE"),
  VERSION_UNSUPPORTED: operator("FAILED_PRECONDITION"),
  // Store
  STORE_UNAVAILABLE: system("UNAVAILABLE"),
  QUORUM_LOST: system("UNAVAILABLE"),
  STORE_CONFLICT: system("ABORTED"),
  STORE_OUTCOME_UNKNOWN: system("UNAVAILABLE"),
  STORE_COMPACTED: system("OUT_OF_RANGE"),
  STORE_FULL: operator("RESOURCE_EXHAUSTED"),
  STORE_CORRUPT: system("DATA_LOSS"),
  LEASE_LOST: system("ABORTED"),
  // Runtime and guardian
  HYPERVISOR_FAILED: system("INTERNAL"),
  HYPERVISOR_UNRESPONSIVE: system("DEADLINE_EXCEEDED"),
  GUARDIAN_UNAVAILABLE: system("UNAVAILABLE"),
  EGRESS_UNPROTECTED: operator("FAILED_PRECONDITION"),
  NETWORK_UNAVAILABLE: operator("FAILED_PRECONDITION"),
  GUEST_BOOT_TIMEOUT: user("DEADLINE_EXCEEDED"),
  GUEST_HUNG: user("FAILED_PRECONDITION"),
  GUEST_NOT_BOOTABLE: user("FAILED_PRECONDITION"),
  GUEST_OUT_OF_MEMORY: user("FAILED_PRECONDITION"),
  GUEST_PANICKED: user("FAILED_PRECONDITION"),
  GUEST_PROGRAM_FAILED: user("FAILED_PRECONDITION"),
  GUEST_REBOOT_LOOP: user("FAILED_PRECONDITION"),
  GUEST_CHANNEL_UNAVAILABLE: user("FAILED_PRECONDITION"),
  GUEST_AGENT_MISSING: user("FAILED_PRECONDITION"),
  GUEST_STREAM_INTERRUPTED: user("ABORTED"),
  GUEST_FILE_NOT_FOUND: user("NOT_FOUND"),
  GUEST_REQUEST_FAILED: user("FAILED_PRECONDITION"),
  // Telemetry
  TELEMETRY_REJECTED: operator("INTERNAL"),
  // Internal
  SHUTTING_DOWN: system("UNAVAILABLE"),
  INTERNAL: system("INTERNAL"),
} as const satisfies Record<string, ErrorDefinition>;

export type ErrorCode = keyof typeof errorCodes;

export interface BlixardErrorOptions {
  readonly cause?: unknown;
  /** Suggests the next step in an imperative sentence. */
  readonly hint?: string | undefined;
  /** The invalid field of the request, as a protobuf JSON path (`spec.vcpus`). */
  readonly field?: string | undefined;
}

export class BlixardError extends Error {
  readonly code: ErrorCode;
  readonly hint: string | undefined;
  readonly field: string | undefined;

  constructor(code: ErrorCode, message: string, options: BlixardErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "BlixardError";
    this.code = code;
    this.hint = options.hint;
    this.field = options.field;
  }

  get fault(): Fault {
    return errorCodes[this.code].fault;
  }
}

/** Returns a `BlixardError` unchanged. Wraps other errors with `code` (default INTERNAL) and their message. */
export function toBlixardError(error: unknown, code: ErrorCode = "INTERNAL"): BlixardError {
  if (error instanceof BlixardError) return error;
  return new BlixardError(code, messageOf(error), { cause: error });
}

/** Adds what was being done. Keeps the code, the hint and the causes. */
export function withContext(error: unknown, message: string): BlixardError {
  const inner = toBlixardError(error);
  return new BlixardError(inner.code, message, { cause: inner, hint: inner.hint, field: inner.field });
}

const PASSING_TROUBLES: ReadonlySet<string> = new Set<ErrorCode>([
  "NODE_UNREACHABLE",
  "SHUTTING_DOWN",
  "NOT_LEADER",
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
]);

/** Returns whether the call may succeed soon: a node starts again, or the servers choose another leader. */
export function isPassing({ code }: { readonly code: string }): boolean {
  return PASSING_TROUBLES.has(code);
}

const MAXIMUM_CAUSES = 16;

/** Messages from the outermost error to its root cause, without repetitions. At most 16. */
export function causeChain(error: unknown): string[] {
  const chain: string[] = [];
  let current: unknown = error;
  for (let depth = 0; depth < MAXIMUM_CAUSES && current !== undefined; depth++) {
    // Several attempts failed, usually for the same reason. The message of AggregateError says nothing.
    while (current instanceof AggregateError && current.errors.length > 0) [current] = current.errors;
    const message = messageOf(current);
    if (chain.at(-1) !== message) chain.push(message);
    current = current instanceof Error ? current.cause : undefined;
  }
  return chain;
}

export function messageOf(error: unknown): string {
  if (error instanceof Error) return error.message === "" ? error.name : error.message;
  if (typeof error === "string") return error;
  try {
    return JSON.stringify(error) ?? String(error);
  } catch {
    return "an error without a message";
  }
}

/** Describes an error in one line, with its causes and its hint. */
export function messageWithHint(error: unknown): string {
  return `${causeChain(error).join(": ")}. ${toBlixardError(error).hint ?? ""}`.trim();
}

/** Returns the result of `work`, or undefined if it throws. Use it only where the reason makes no difference. */
export function unlessThrown<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
