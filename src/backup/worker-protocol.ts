/**
 * The daemon and the worker of one call exchange lines of JSON. The first line on stdin is the
 * request, so that no secret is in an argument. The others answer the worker's questions, in order. After an upgrade, an
 * older daemon may start a newer worker, so raise the version with each change that this would break.
 *
 * The worker reads a stranger's bytes, so the daemon checks all that it says.
 */
import * as z from "zod/mini";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import type { TargetAccess } from "#model/backup/archive.ts";
import type { RestoreRequest, ScrubRequest, WriteRequest } from "./archive.ts";
import { summarySchema } from "./format/manifest.ts";
import type { LockHolder } from "./jobs/job-host.ts";

export const PROTOCOL_VERSION = 1;
/** The worker writes a line at least this often. */
export const HEARTBEAT_MS = 5_000;

export type WorkerTask =
  | { readonly method: "prepare" | "tryWriting" | "list" | "prune" | "removeIfEmpty" }
  | { readonly method: "get"; readonly id: string }
  | { readonly method: "delete"; readonly ids: readonly string[] }
  | { readonly method: "write"; readonly request: WriteRequest }
  | { readonly method: "restore"; readonly request: RestoreRequest }
  | { readonly method: "scrub"; readonly request: ScrubRequest };

export interface WorkerRequest {
  readonly version: number;
  readonly target: TargetAccess;
  readonly task: WorkerTask;
}

/** The daemon passes these values, because the worker cannot find them out in the jail. */
export interface WorkerGrant {
  readonly holder: LockHolder;
  /** The worker's descriptors, by the paths in its task. */
  readonly descriptors: Readonly<Record<string, number>>;
}

const count = z.int().check(z.gte(0));

export const errorMessageSchema = z.object({
  kind: z.literal("error"),
  code: z.string(),
  chain: z.array(z.string()),
  hint: z.optional(z.string()),
});

export const workerMessageSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("alive") }),
  z.object({
    kind: z.literal("progress"),
    progress: z.object({ totalBytes: count, doneBytes: count, transferredBytes: count }),
  }),
  z.object({ kind: z.literal("isRunning"), pid: z.number(), startTicks: z.number() }),
  z.object({ kind: z.literal("result"), result: z.optional(z.unknown()) }),
  errorMessageSchema,
]);

export type WorkerMessage = z.output<typeof workerMessageSchema>;

const backupsWithReasons = z.array(z.object({ id: z.string(), reason: z.string() }));

export const resultSchemas = {
  prepare: z.object({ isNew: z.boolean() }),
  tryWriting: z.undefined(),
  list: z.object({
    backups: z.array(summarySchema),
    unreadable: backupsWithReasons,
  }),
  get: z.extend(summarySchema, { settings: z.string() }),
  delete: z.undefined(),
  write: summarySchema,
  restore: z.undefined(),
  scrub: z.object({ readBytes: count, damaged: backupsWithReasons, intactIds: z.array(z.string()) }),
  prune: z.object({
    removedChunks: count,
    freedBytes: count,
    isComplete: z.boolean(),
    keptBytes: z.optional(count),
  }),
  removeIfEmpty: z.object({ isRemoved: z.boolean() }),
} as const satisfies Record<WorkerTask["method"], z.ZodMiniType>;

export function formatRequest(request: WorkerRequest & Partial<WorkerGrant>): string {
  return JSON.stringify(request, function (this: Record<string, unknown>, key, value: unknown) {
    const original = this[key];
    return original instanceof Secret ? { secret: original.reveal() } : value;
  });
}

export function parseRequest(text: string): WorkerRequest & WorkerGrant {
  return JSON.parse(text, (_, value: unknown) =>
    typeof value === "object" && value !== null && "secret" in value ? new Secret(String(value.secret)) : value,
  ) as WorkerRequest & WorkerGrant;
}

export function toError({ code, chain, hint }: z.output<typeof errorMessageSchema>): BlixardError {
  const [message = "", ...causes] = chain;
  const cause = causes.reduceRight<Error | undefined>((inner, text) => new Error(text, { cause: inner }), undefined);
  return new BlixardError(Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : "INTERNAL", message, { cause, hint });
}
