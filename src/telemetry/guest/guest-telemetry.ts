/**
 * The telemetry that comes out of guests: what their programs send, their system's figures, and their journals.
 *
 * `guest-port.ts` is its interface for the agent and the API. Each machine has an inlet (`guest-inlet.ts`), which hands
 * stamped requests to the history and to the routes. Everything that a guest sends is untrusted, and must never
 * cost another VM or the node's own telemetry anything.
 */
import { createTurnQueue } from "#base/turns.ts";
import { telemetryDefaults } from "#model/telemetry/telemetry-defaults.ts";
import type { GuestTelemetry } from "../guest-port.ts";
import type { GuestOptions } from "../telemetry-options.ts";
import { createRandomIds } from "../tracing/random-ids.ts";
import { createCallInlets } from "./calls/call-inlets.ts";
import { createEdgeSpans } from "./edge-spans.ts";
import { createMemberCounts } from "./group/member-counts.ts";
import { type InletEnvironment, openGuestInlet } from "./guest-inlet.ts";
import { createGuestRoutes, type GuestRoutes, type GuestRoutesOptions } from "./guest-routes.ts";

export interface GuestTelemetryRuntime extends GuestTelemetry {
  readonly routes: GuestRoutes;
}

export interface GuestTelemetryOptions
  extends GuestRoutesOptions, Pick<InletEnvironment, "nodeId" | "resource" | "keeper"> {
  readonly limits?: GuestOptions | undefined;
}

/** @throws BlixardError CONFIG_INVALID */
export function createGuestTelemetry(options: GuestTelemetryOptions): GuestTelemetryRuntime {
  const { clock } = options;
  const limits = options.limits ?? telemetryDefaults.guests;
  const routes = createGuestRoutes(options);
  const members = createMemberCounts(clock);
  const ids = createRandomIds();
  const calls = createCallInlets({ ...options, routes, ids });
  const environment: InletEnvironment = {
    ...options,
    ...limits,
    routes,
    members,
    calls,
    turns: createTurnQueue(clock),
    newSpanId: () => ids.generateSpanId(),
    logger: options.stderrLogger,
  };
  const recordEdgeSpans = createEdgeSpans(environment);
  return {
    bytesPerSecond: limits.bytesPerSecond,
    routes,
    members,
    open: (source) => openGuestInlet(environment, source),
    calls,
    recordEdgeSpans(vm, spans) {
      const isRecorded = recordEdgeSpans(vm, spans);
      if (isRecorded) calls.announceEdgeSpans(vm.vmId, spans);
      return isRecorded;
    },
  };
}
