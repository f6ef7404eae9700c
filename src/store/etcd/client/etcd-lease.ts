/** etcd leases. A renewal has a stream to itself, so its answer cannot belong to another one. */
import { create } from "@bufbuild/protobuf";
import type { ClientDuplexStream } from "@grpc/grpc-js";
import {
  Lease as LeaseService,
  type LeaseKeepAliveRequest,
  LeaseKeepAliveRequestSchema,
  type LeaseKeepAliveResponse,
} from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { KeyValueStore } from "../../kv/key-value-store.ts";
import { NotSentError } from "./call-failure.ts";
import type { EtcdEndpoint } from "./endpoint.ts";
import { idToHex, leaseIdFromHex } from "./messages.ts";
import { callWithRetry, type RetryEnvironment, withRetry } from "./retry.ts";

type EtcdLeases = Pick<KeyValueStore, "grantLease" | "renewLease" | "revokeLease">;

type RenewalStream = ClientDuplexStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

/** This allows one stream per node of a large cluster. A busy server's many renewals must not cause it extra work. */
const MAXIMUM_IDLE_STREAMS = 1024;

export function createEtcdLeases(environment: RetryEnvironment): EtcdLeases {
  const { connection } = environment;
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

  return {
    async grantLease(ttlMs, options) {
      const request = { TTL: BigInt(Math.max(1, Math.ceil(ttlMs / 1000))) };
      // Retrying is safe here: a lease whose grant was lost has no keys and expires.
      const call = { ...options, kind: "read", what: "grant a lease" } as const;
      const response = await callWithRetry(environment, call, LeaseService.method.leaseGrant, request);
      if (response.error !== "") throw new BlixardError("STORE_UNAVAILABLE", `no lease was granted: ${response.error}`);
      return { id: idToHex(response.ID), ttlMs: Number(response.TTL) * 1000 };
    },
    async renewLease(id) {
      const call = { kind: "read", what: `renew lease ${id}` } as const;
      const response = await withRetry(environment, call, (attemptMs) => renewOnce(leaseIdFromHex(id), attemptMs));
      if (response.TTL <= 0n) throw new BlixardError("LEASE_LOST", `lease ${id} has expired`);
      return { id, ttlMs: Number(response.TTL) * 1000 };
    },
    async revokeLease(id, options) {
      // Revoking a lease is idempotent, so it can be retried after any error.
      const call = { ...options, kind: "read", what: `revoke lease ${id}` } as const;
      try {
        await callWithRetry(environment, call, LeaseService.method.leaseRevoke, { ID: leaseIdFromHex(id) });
      } catch (error) {
        if (toBlixardError(error).code !== "LEASE_LOST") throw error;
      }
    },
  };
}
