/** Gives a guest from a template its own identity, in place of the one that all guests of that template share. */
import { randomBytes } from "node:crypto";
import { vmDigest } from "#process/vm-digest.ts";
import { userNetworkAddresses } from "#model/vm/vm-network.ts";
import type { GuestBoot } from "../../runtime.ts";
import type { InstanceMachine } from "../plan/instance-note.ts";
import type { QemuPlan } from "../plan/qemu-plan.ts";

/** This is the longest seed for the guest's random numbers that the agent accepts. */
const SEED_BYTES = 64;

/** Returns the words that guest/agent/renewal.c reads. */
export function renewalRequest(plan: QemuPlan, bootId: string, timeMs: number): readonly string[] {
  const { vmId, hostname, network } = plan;
  const ownId = vmId.replaceAll("-", "").toLowerCase();
  const machineId = /^[0-9a-f]{32}$/.test(ownId) ? ownId : vmDigest(vmId).toString("hex", 0, 16);
  const seed = randomBytes(SEED_BYTES).toString("hex");
  const { address, netmask, gateway, domain } = (network?.kind === "tap" ? network.lease : undefined) ?? {};
  const optional = [network?.macAddress, address, netmask, gateway, domain].map((word) => word ?? "");
  return ["renew", String(Math.round(timeMs)), seed, bootId, hostname, machineId, ...optional, planResolvConf(network)];
}

/** The template may be from another host, or differ in its egress. An empty text leaves the guest's file as it is. */
function planResolvConf(network: QemuPlan["network"]): string {
  const textOf = (server: string, domains: readonly string[] = []): string =>
    `nameserver ${server}\n${domains.length === 0 ? "" : `search ${domains.join(" ")}\n`}`;
  if (network?.kind !== "user") return network?.lease ? textOf(network.lease.gateway, network.lease.searchDomains) : "";
  return network.egress === true ? textOf(userNetworkAddresses.nameServer, network.searchDomains) : "\n";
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
