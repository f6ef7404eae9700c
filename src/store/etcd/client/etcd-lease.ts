/** etcd leases. A renewal has a stream to itself, so its answer cannot belong to another one. */
import { create } from "@bufbuild/protobuf";
import type { ClientDuplexStream } from "@grpc/grpc-js";
import {
  Lease as LeaseService,
  type LeaseKeepAliveRequest,
  LeaseKeepAliveRequestSchema,
  type LeaseKeepAliveResponse,
} from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { CallOptions, Lease, LeaseRenewal } from "../../kv/key-value-store.ts";
import { NotSentError } from "./call-failure.ts";
import type { EtcdEndpoint } from "./endpoint.ts";
import { leaseIdFromHex, leaseIdToHex } from "./messages.ts";
import { type RetryEnvironment, withRetry } from "./retry.ts";

export interface EtcdLeases {
  grant(ttlMs: number, options?: CallOptions): Promise<Lease>;
  renew(leaseId: string): Promise<LeaseRenewal>;
  revoke(leaseId: string, options?: CallOptions): Promise<void>;
}

type RenewalStream = ClientDuplexStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

/** One for each node of a large cluster. A busy server has many renewals at once, and must not get more work for that. */
const MAXIMUM_IDLE_STREAMS = 1024;

export function createEtcdLeases(environment: RetryEnvironment, defaultTimeoutMs: number): EtcdLeases {
  const { connection, clock } = environment;
  /** Ready for another renewal, with the member that they lead to. Opening a stream takes longer than the renewal. */
  const idleStreams = new Map<RenewalStream, EtcdEndpoint>();

  async function takeStream(timeoutMs: number): Promise<RenewalStream> {
    for (const [stream, endpoint] of idleStreams) {
      idleStreams.delete(stream);
      if (endpoint === connection.endpoint) return stream;
      stream.end();
    }
    const stream = await connection.stream(LeaseService.method.leaseKeepAlive, { timeoutMs });
    stream.once("status", () => idleStreams.delete(stream));
    return stream;
  }

  function returnStream(stream: RenewalStream, endpoint: EtcdEndpoint): void {
    // Cancelling would create an error with its stack.
    if (idleStreams.size >= MAXIMUM_IDLE_STREAMS) stream.end();
    else idleStreams.set(stream, endpoint);
  }

  async function revoke(leaseId: string, options: CallOptions = {}): Promise<void> {
    const { signal, timeoutMs = defaultTimeoutMs } = options;
    const request = { ID: leaseIdFromHex(leaseId) };
    // Revoking a lease is idempotent, so it can be retried after any error.
    const call = { kind: "read" as const, what: `revoke lease ${leaseId}`, timeoutMs, signal };
    try {
      await withRetry(environment, call, (attemptMs) =>
        connection.unary(LeaseService.method.leaseRevoke, request, { timeoutMs: attemptMs, signal }),
      );
    } catch (error) {
      if (!(error instanceof BlixardError) || error.code !== "LEASE_LOST") throw error;
    }
  }

  async function renewOnce(id: bigint, timeoutMs: number): Promise<LeaseKeepAliveResponse> {
    const stream = await takeStream(timeoutMs);
    const { endpoint } = connection;
    try {
      stream.write(create(LeaseKeepAliveRequestSchema, { ID: id }));
      return await new Promise<LeaseKeepAliveResponse>((resolve, reject) => {
        const timer = setTimeout(
          () => reject(new NotSentError(`no answer to a lease renewal within ${Math.ceil(timeoutMs)} ms`)),
          timeoutMs,
        );
        timer.unref();
        const fail = (error: Error): void => {
          clearTimeout(timer);
          reject(error);
        };
        stream.once("error", fail);
        stream.once("data", (response: LeaseKeepAliveResponse) => {
          clearTimeout(timer);
          stream.off("error", fail);
          returnStream(stream, endpoint);
          resolve(response);
        });
      });
    } catch (error) {
      stream.cancel();
      throw error;
    }
  }

  async function keepAlive(leaseId: string): Promise<LeaseRenewal> {
    const call = { kind: "read" as const, what: `renew lease ${leaseId}`, timeoutMs: defaultTimeoutMs };
    return await withRetry(environment, call, async (attemptMs) => {
      const sentTimeMs = clock.now();
      const response = await renewOnce(leaseIdFromHex(leaseId), attemptMs);
      if (response.TTL <= 0n) throw new BlixardError("LEASE_LOST", `lease ${leaseId} has expired`);
      return { sentTimeMs, ttlMs: Number(response.TTL) * 1000 };
    });
  }

  return {
    async grant(ttlMs, options = {}) {
      const { signal, timeoutMs = defaultTimeoutMs } = options;
      const request = { TTL: BigInt(Math.max(1, Math.ceil(ttlMs / 1000))) };
      // Retrying is safe here: a lease whose grant was lost has no keys and expires.
      const call = { kind: "read" as const, what: "grant a lease", timeoutMs, signal };
      const response = await withRetry(environment, call, (attemptMs) =>
        connection.unary(LeaseService.method.leaseGrant, request, { timeoutMs: attemptMs, signal }),
      );
      if (response.error !== "") throw new BlixardError("STORE_UNAVAILABLE", `no lease was granted: ${response.error}`);
      const id = leaseIdToHex(response.ID);
      return {
        id,
        ttlMs: Number(response.TTL) * 1000,
        keepAlive: () => keepAlive(id),
        revoke: () => revoke(id),
        [Symbol.asyncDispose]: () => revoke(id),
      };
    },
    renew: keepAlive,
    revoke,
  };
}
