/** Gives a guest from a template its own identity, in place of the one that all guests of that template share. */
import { randomBytes, randomUUID } from "node:crypto";
import { vmDigest } from "#process/vm-digest.ts";
import type { GuestLease } from "#network/guest-interface.ts";
import type { GuestBoot } from "../../runtime.ts";
import type { InstanceMachine } from "../plan/instance-note.ts";
import type { QemuPlan } from "../plan/qemu-plan.ts";

/** It has a lease in a private network. */
export interface GuestIdentity extends Partial<GuestLease> {
  readonly hostname: string;
  /** 32 hexadecimal digits. */
  readonly machineId: string;
  /** Undefined: it has no network. */
  readonly macAddress: string | undefined;
  readonly bootId: string;
  /** The seed of the guest's random numbers has at most 128 hexadecimal digits. */
  readonly seed: string;
}

const SEED_BYTES = 64;

export function createGuestIdentity(vmId: string, { hostname, network }: QemuPlan): GuestIdentity {
  const ownId = vmId.replaceAll("-", "").toLowerCase();
  return {
    hostname,
    machineId: /^[0-9a-f]{32}$/.test(ownId) ? ownId : vmDigest(vmId).toString("hex", 0, 16),
    macAddress: network?.macAddress,
    ...(network?.kind === "tap" ? network.lease : undefined),
    bootId: randomUUID(),
    seed: randomBytes(SEED_BYTES).toString("hex"),
  };
}

/** The words that images/agent/renewal.c reads. */
export function renewalRequest(identity: GuestIdentity, timeMs: number): readonly string[] {
  const { seed, bootId, hostname, machineId, macAddress, address, netmask, gateway, domain } = identity;
  const optional = [macAddress, address, netmask, gateway, domain].map((word) => word ?? "");
  return ["renew", String(Math.round(timeMs)), seed, bootId, hostname, machineId, ...optional];
}

/** Describes the start from a saved state as if it were a boot. */
export function describeContinuation(
  bootId: string,
  machine: InstanceMachine,
  times: Pick<GuestBoot, "hypervisorStartTimeMs" | "receivedTimeMs">,
): GuestBoot {
  return {
    ...times,
    bootId,
    uptimeSeconds: (times.receivedTimeMs - times.hypervisorStartTimeMs) / 1000,
    marks: {},
    traceparent: machine.plan.traceparent,
    replacedBootMs: machine.replacedBootMs,
  };
}
