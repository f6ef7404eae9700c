/** Idempotency of requests that change something. */
import type { Clock } from "#base/clock.ts";
import { parseOperationId } from "#model/names.ts";
import type { Principal } from "#model/access/principal.ts";
import type { CallOptions } from "#store/kv/key-value-store.ts";
import { digestRequest, type Operation } from "#store/writes/operations.ts";

/** Every audited request has these fields. */
export interface Request {
  /** Default: a new one. */
  readonly operationId?: string | undefined;
  /** In place of `operationId`, for a step of one of the cluster's own jobs. No caller can choose the same ID. */
  readonly stepId?: string | undefined;
  /** Names the caller as the audit log does. */
  readonly caller?: string | undefined;
  /** Only requests about objects of a project use it. Default: the default project. */
  readonly project?: string | undefined;
  /** The request runs with the rights of this principal. Default: the owner of the node. */
  readonly principal?: Principal | undefined;
  /** A step of a rollback or an undo has these: see `LastWriter.restoredApplyIds`. */
  readonly restoredApplyIds?: readonly string[] | undefined;
  /** Other steps of the same apply need these addresses: see `KindView.reservedAddresses`. */
  readonly reservedAddresses?: ReadonlySet<string> | undefined;
}

export type RequestOptions = CallOptions & Pick<Request, "operationId" | "project">;

export interface OperationSource {
  readonly clock: Pick<Clock, "now">;
  /** Creates a new operation ID. */
  readonly newOperationId: () => string;
}

/** `request`: the whole content of the request. @throws BlixardError INVALID_ARGUMENT */
export function beginOperation(
  { clock, newOperationId }: OperationSource,
  operationId: string | undefined,
  kind: string,
  request: object,
): Operation {
  return {
    operationId: parseOperationId(operationId) ?? newOperationId(),
    requestDigest: digestRequest(kind, request),
    timeMs: clock.now(),
  };
}
