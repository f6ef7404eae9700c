/** gRPC health checks, as single requests or as a watch. */
import { EventEmitter, once } from "node:events";
import type { ServiceImpl } from "@connectrpc/connect";
import { HealthCheckResponse_ServingStatus as Status, type Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";

export interface HealthHandler {
  readonly service: ServiceImpl<typeof Health>;
  setServing(serving: boolean): void;
}

/** @param services full names; the empty name means the whole node */
export function createHealthHandler(services: readonly string[]): HealthHandler {
  const known = new Set(["", ...services]);
  let serving = false;
  // A shared promise would keep every ended watch in memory until the next change, which may be months away.
  const events = new EventEmitter().setMaxListeners(Infinity);

  const current = (): Status => (serving ? Status.SERVING : Status.NOT_SERVING);

  return {
    setServing(next) {
      if (next === serving) return;
      serving = next;
      events.emit("change");
    },
    service: {
      check({ service }) {
        if (known.has(service)) return { status: current() };
        throw new BlixardError("SERVICE_NOT_FOUND", "the node has no service of this name", {
          field: "service",
          hint: "Leave the name empty to check the whole node.",
        });
      },
      async *watch({ service }, context) {
        let last: Status | undefined;
        while (!context.signal.aborted) {
          const status = known.has(service) ? current() : Status.SERVICE_UNKNOWN;
          if (status === last) await succeeds(once(events, "change", { signal: context.signal }));
          else yield { status };
          last = status;
        }
      },
    },
  };
}
