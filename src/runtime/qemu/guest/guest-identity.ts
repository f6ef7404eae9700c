/** What a guest that continues from a template gets instead of what all guests of that template have in common. */
import { randomBytes, randomUUID } from "node:crypto";
import { vmDigest } from "#process/vm-digest.ts";
import type { GuestIdentity } from "./guest-agent.ts";
import type { GuestBoot } from "../../runtime.ts";
import type { InstanceMachine } from "../plan/instance-note.ts";
import type { QemuPlan } from "../plan/qemu-arguments.ts";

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

/** What takes the place of a boot. */
export function describeContinuation(
  bootId: string,
  machine: InstanceMachine | undefined,
  times: Pick<GuestBoot, "hypervisorStartTimeMs" | "receivedTimeMs">,
): GuestBoot {
  return {
    ...times,
    bootId,
    uptimeSeconds: (times.receivedTimeMs - times.hypervisorStartTimeMs) / 1000,
    marks: {},
    traceparent: machine?.plan.traceparent,
    replacedBootMs: machine?.replacedBootMs,
  };
}
