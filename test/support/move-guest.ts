/** Moves a real guest between two runtimes, with the steps that the agents take. */
import { randomUUID } from "node:crypto";
import type { LaunchRequest, Machine, Runtime } from "#runtime/runtime.ts";
import { never, testCopyPorts } from "./qemu-scene.ts";
import { UNKNOWN_DISK_LIMIT } from "#disks/rules/copy-limits.ts";

let lastEpoch = 1;

/** Copies the guest's disks to another host, and returns the machine that waits for it there. */
export async function awaitGuest(to: Runtime, request: LaunchRequest, guest: Machine): Promise<Machine> {
  const { vmId, migration } = guest;
  const epoch = ++lastEpoch;
  await guest.diskCopy.end();
  await to.keepCopy({ ...request, vmId, epoch }, never);
  const route = {
    epoch,
    nodeId: "other",
    host: testCopyPorts.host,
    connect: () => to.openCopy(vmId, () => UNKNOWN_DISK_LIMIT),
  };
  if (migration.hasDisks()) await guest.diskCopy.begin(route, {}, never);
  return to.launch({ ...request, vmId, instanceId: randomUUID(), hasDisks: true, arriving: migration.state }, never);
}

/** The machine that the guest has left stays halted. */
export async function moveGuest(to: Runtime, request: LaunchRequest, guest: Machine): Promise<Machine> {
  const next = await awaitGuest(to, request, guest);
  await guest.migration.send((channel) => next.migration.openArrival(channel), never);
  await to.closeCopy(guest.vmId);
  await next.migration.arrive();
  return next;
}
