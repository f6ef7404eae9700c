/**
 * Errors of the operating system, as Node.js reports them. Their reason is the machine, not this program: a full disk, a
 * limit, a file with the wrong owner. Pure.
 */
import { BlixardError, type ErrorCode } from "./errors.ts";

interface SystemError extends Error {
  readonly code: string;
  readonly syscall: string;
  readonly path?: string;
}

const codes: Readonly<Record<string, ErrorCode>> = {
  // The file system cannot hold a file of this size.
  EFBIG: "DISK_FULL",
  ENOSPC: "DISK_FULL",
  EDQUOT: "DISK_FULL",
  EAGAIN: "RESOURCES_EXHAUSTED",
  EMFILE: "RESOURCES_EXHAUSTED",
  ENFILE: "RESOURCES_EXHAUSTED",
  ENOMEM: "RESOURCES_EXHAUSTED",
  EACCES: "FILE_UNUSABLE",
  EIO: "FILE_UNUSABLE",
  EPERM: "FILE_UNUSABLE",
  EROFS: "FILE_UNUSABLE",
};

const MAXIMUM_DEPTH = 16;

/** Returns a code such as ENOENT. Undefined for other errors. */
export function systemCodeOf(error: unknown): string | undefined {
  return error instanceof Error && "code" in error && typeof error.code === "string" ? error.code : undefined;
}

/** Returns whether one of our writes, or a command, failed because of a lack of space. */
export function isDiskFull(error: unknown): boolean {
  if (error instanceof BlixardError) return /no space left on device|disk quota exceeded/i.test(error.message);
  return codes[systemCodeOf(error) ?? ""] === "DISK_FULL";
}

/**
 * Explains an error that no caller has converted. Undefined if neither the error nor a cause is one, and for errors
 * that have a code of their own.
 */
export function explainSystemError(error: unknown): BlixardError | undefined {
  if (error instanceof BlixardError && error.code !== "INTERNAL") return undefined;
  const found = findSystemError(error);
  if (found === undefined) return undefined;
  const code = codes[found.code] ?? (found.path === undefined ? undefined : "FILE_UNUSABLE");
  if (code === undefined) return undefined;
  const message = error instanceof Error ? error.message : found.message;
  return new BlixardError(code, message, {
    ...(error === found ? {} : { cause: found }),
    hint: hintOf(code, found),
  });
}

function findSystemError(error: unknown, depth = 0): SystemError | undefined {
  if (!(error instanceof Error) || depth > MAXIMUM_DEPTH) return undefined;
  const isOne = "syscall" in error && "code" in error && typeof error.code === "string";
  return isOne ? (error as SystemError) : findSystemError(error.cause, depth + 1);
}

function hintOf(code: ErrorCode, { path }: SystemError): string {
  if (code === "DISK_FULL") return "Free some space on that file system.";
  if (code === "RESOURCES_EXHAUSTED") {
    return "Stop other programs, or raise the limits on memory, processes and open files (`ulimit`, `LimitNOFILE`, `TasksMax`).";
  }
  return path === undefined
    ? "Check the permissions of this user, and the disk."
    : `Check ${path}: that it is there, its owner and its permissions.`;
}

/** Returns the result of `work`, or undefined if its file does not exist. */
export async function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  try {
    return await work;
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}
