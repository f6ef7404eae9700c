/** Collects what is wrong on this node and is not in the store. The leader asks for it, and makes the problems. */
import { create } from "@bufbuild/protobuf";
import { type CheckNodeResponse, CheckNodeResponseSchema } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { type DiskSpace, isNearlyFull, isShortOfInodes } from "#model/file-space.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { taskToMessage } from "#wire/node-message.ts";
import type { LocalNode } from "../cluster/server-link.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { listCertificates } from "../telemetry/certificate-expirations.ts";

/** A large disk with this much room is in no danger, whatever share of it that is. */
const AMPLE_BYTES = 20 * 2 ** 30;

function isInDanger(space: DiskSpace): boolean {
  return isShortOfInodes(space) || (isNearlyFull(space) && space.freeBytes < AMPLE_BYTES);
}

export async function checkSelf(
  { telemetry, diskSpace }: Pick<StartEnvironment, "telemetry" | "diskSpace">,
  { agent, networks, databases }: Pick<LocalNode, "agent" | "networks" | "databases">,
  signal: AbortSignal,
): Promise<CheckNodeResponse> {
  const guests = await agent.usage.currentVms(new Set(agent.vms.map(({ vmId }) => vmId)), signal);
  const space = diskSpace?.();
  // What runs in a guest is up to its user.
  const tasks = telemetry.tasks
    .failing()
    .filter(({ name, retryTimeMs }) => retryTimeMs !== undefined && !name.startsWith("guest_"));
  const destinations = [
    ...telemetry.destinations().map((status) => ({ ...status, project: "" })),
    ...telemetry.guests.routes.projectStates().map((status) => ({ ...status, destination: "" })),
  ];
  return create(CheckNodeResponseSchema, {
    tasks: tasks.map(taskToMessage),
    destinations: destinations
      .filter(({ state }) => state === "failing")
      .map(({ project, destination, signal: name, lastError }) => {
        return { project, destination, signal: name, error: lastError?.reason ?? "" };
      }),
    fillingGuests: guests
      .map(({ vmId, fileSystems }) => ({ vmId, fileSystems: fileSystems.filter(isNearlyFull) }))
      .filter(({ fileSystems }) => fileSystems.length > 0),
    fillingDatabases: [...(databases?.listFilling() ?? [])],
    ...(space !== undefined && isInDanger(space) && { fillingDisk: space }),
    certificates: Array.from(listCertificates(telemetry.metrics), ([role, expiryTimeMs]) => {
      return { role, expiryTime: timeToMessage(expiryTimeMs) };
    }),
    networkFaults: [...(await networks.listFaults())],
    recentRequests: [...networks.listRecentRequests()],
  });
}
