/**
 * Opens the published ports of this node's guests. The cluster sends them as a service with the ID of the VM, but it learns
 * the numbers that this node chooses only later. So the ports with which a guest has started replace those of its service.
 */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { NetworkService, ServicePort } from "#model/network/network.ts";
import { servicePortOf } from "#model/network/publication.ts";
import type { PublishedPort } from "#model/vm/vm-network.ts";
import type { Edge } from "./edge/edge.ts";
import type { GuestInterfaces } from "./guest-interface.ts";
import type { NetworkChange } from "./network-plane.ts";
import { applyChanges } from "./plan/network-state.ts";

export interface GuestPorts extends Pick<GuestInterfaces, "publish" | "waitUntilClosed"> {
  /** Passes a change of the cluster on. */
  update(change: NetworkChange): void;
  /** The guest has ended. */
  forget(vmId: string): void;
}

export interface GuestPortsOptions {
  readonly apply: (change: NetworkChange) => void;
  readonly edge: Pick<Edge, "listenerState"> | undefined;
  readonly clock: Clock;
}

const POLL_MS = 20;
/** The port's last owner may need this long to close it, and this node to try it again. */
const HAND_OVER_MS = 5_000;
const OPEN_TIMEOUT_MS = 60_000;

export function createGuestPorts({ apply, edge, clock }: GuestPortsOptions): GuestPorts {
  const sent = new Map<string, NetworkService>();
  const started = new Map<string, readonly ServicePort[]>();
  let hasHeardFromCluster = false;

  function serviceOf(id: string): NetworkService | undefined {
    const service = sent.get(id);
    return service && { ...service, ports: started.get(id) ?? service.ports };
  }

  function refresh(vmId: string): void {
    const none = new Map<string, undefined>();
    const unchanged = { networks: none, members: none, rules: none, routes: none, certificates: none, peers: none };
    apply({ ...unchanged, isComplete: false, services: new Map([[vmId, serviceOf(vmId)]]) });
  }

  async function waitUntilOpen(port: PublishedPort, signal: AbortSignal): Promise<void> {
    let untilMs = clock.monotonicMs() + OPEN_TIMEOUT_MS;
    for (;;) {
      const state = await edge?.listenerState(port);
      if (state === "open") return;
      if (state !== undefined) untilMs = Math.min(untilMs, clock.monotonicMs() + HAND_OVER_MS);
      if (clock.monotonicMs() >= untilMs) throw notOpen(port, state?.problem);
      await clock.delay(POLL_MS, signal);
    }
  }

  return {
    update(change) {
      hasHeardFromCluster ||= change.isComplete;
      applyChanges(sent, change.services, change.isComplete);
      apply({ ...change, services: new Map(change.services.keys().map((id) => [id, serviceOf(id)])) });
    },
    async publish(vmId, ports, signal) {
      if (ports.length === 0) return;
      started.set(vmId, ports.map(servicePortOf));
      refresh(vmId);
      // Until then, the programs of an earlier daemon serve the ports, and nothing changes them.
      if (hasHeardFromCluster) for (const port of ports) await waitUntilOpen(port, signal);
    },
    async waitUntilClosed(ports, signal) {
      const untilMs = clock.monotonicMs() + HAND_OVER_MS;
      for (const port of ports) {
        while ((await edge?.listenerState(port)) === "open" && clock.monotonicMs() < untilMs)
          await clock.delay(POLL_MS, signal);
      }
    },
    forget(vmId) {
      if (started.delete(vmId)) refresh(vmId);
    },
  };
}

function notOpen({ hostAddress, hostPort, protocol }: PublishedPort, problem: string | undefined): BlixardError {
  const message = `cannot publish ${hostAddress}:${hostPort}/${protocol} on this host`;
  if (problem === undefined)
    return new BlixardError("NETWORK_UNAVAILABLE", message, {
      hint: "The node's log says why its proxy has not started.",
    });
  return new BlixardError("PORT_TAKEN", message, {
    cause: new Error(problem),
    hint: "Use another host port, or 0 for a free port.",
  });
}
