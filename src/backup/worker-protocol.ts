/**
 * Between the daemon and the worker of one call: a request on stdin, so that no secret is in an argument, and lines of
 * JSON on stdout. After an upgrade, an older daemon may start a newer worker, so raise the version with each change that
 * this would break.
 */
import type { ErrorCode } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import type { ArchiveProgress, RestoreRequest, WriteRequest } from "./archive.ts";

export const PROTOCOL_VERSION = 1;
/** The worker writes a line at least this often. */
export const HEARTBEAT_MS = 5_000;

export type WorkerTask =
  | { readonly method: "prepare" | "list" | "prune" }
  | { readonly method: "get"; readonly id: string }
  | { readonly method: "delete"; readonly ids: readonly string[] }
  | { readonly method: "write"; readonly request: WriteRequest }
  | { readonly method: "restore"; readonly request: RestoreRequest };

export interface WorkerRequest {
  readonly version: number;
  readonly target: TargetAccess;
  readonly task: WorkerTask;
}

export type WorkerMessage =
  | { readonly kind: "alive" }
  | { readonly kind: "progress"; readonly progress: ArchiveProgress }
  | { readonly kind: "result"; readonly result: unknown }
  | {
      readonly kind: "error";
      readonly code: ErrorCode;
      readonly chain: readonly string[];
      readonly hint: string | undefined;
    };

export function formatRequest(request: WorkerRequest): string {
  return JSON.stringify(request, function (this: Record<string, unknown>, key, value: unknown) {
    const original = this[key];
    return original instanceof Secret ? { secret: original.reveal() } : value;
  });
}

export function parseRequest(text: string): WorkerRequest {
  return JSON.parse(text, (_, value: unknown) =>
    typeof value === "object" && value !== null && "secret" in value ? new Secret(String(value.secret)) : value,
  ) as WorkerRequest;
}
