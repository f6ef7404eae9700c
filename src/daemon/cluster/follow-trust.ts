/** Keeps this node's certificate and its trusted authorities as the heartbeats demand. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { fulfils, type HeldTrust } from "#model/cluster/held-trust.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { heldTrust } from "#trust/authority-replacement.ts";
import type { CertificateRenewer } from "#trust/certificate-renewer.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";

export interface TrustFollowerOptions {
  readonly renewer: () => CertificateRenewer | undefined;
  readonly report: (held: HeldTrust, signal: AbortSignal) => Promise<unknown>;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

/** The next heartbeat ends the delay. */
const RETRY_MS = 60_000;

export function createTrustFollower({ renewer, report, clock, tasks }: TrustFollowerOptions) {
  const wake = createWakeSignal(clock);
  const helds = new WeakMap<TrustMaterial, HeldTrust>();
  let last: LeaseGrant | undefined;
  const warning = "this node could not take over the cluster's certificate authorities";
  const task = { name: "node_authorities", warning, clock, backoff: RETRY_MS, wake } as const;
  const { start, stop } = tasks.repeat(task, async (signal) => {
    const current = renewer();
    const grant = last;
    if (current === undefined || grant?.trust === undefined) return Infinity;
    const held = (): HeldTrust => helds.getOrInsertComputed(current.material, heldTrust);
    if (!fulfils(held(), grant.trust)) await current.recertify(signal);
    if (grant.awaitsTrustReport === true) await report(held(), signal);
    return Infinity;
  });
  return {
    start,
    stop,
    follow(grant: LeaseGrant): void {
      last = grant;
      wake.wake();
    },
  };
}
