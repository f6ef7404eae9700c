/** Decides which logs of deleted VMs a node keeps, and which of them a query means. Pure. */
import * as z from "zod/mini";
import { itemsOfLargestHolder, largestOf } from "#base/shares.ts";
import { readSelector } from "../network/network-texts.ts";
import { selects } from "../network/plan-connection.ts";
import type { VmRequest } from "../vm/vm.ts";
import type { DeletedVmChoice } from "./log-query.ts";

export interface KeptLogLimits {
  readonly ageMs: number;
  /** A job that runs once a year still has its last log. */
  readonly jobAgeMs: number;
  readonly bytes: number;
  readonly count: number;
  /** A log is cut down to its last bytes before any log of its project is dropped for lack of space. */
  readonly tailBytes: number;
}

/** They apply to each node. */
export const keptLogLimits: KeptLogLimits = {
  ageMs: 14 * 24 * 3_600_000,
  jobAgeMs: 400 * 24 * 3_600_000,
  bytes: 256 * 1024 * 1024,
  count: 1_000,
  tailBytes: 256 * 1024,
};

/** A node stores this beside the log of a VM that leaves it. */
export const formerVmSchema = z.object({
  id: z.string(),
  name: z.string(),
  projectId: z.string(),
  owner: z.optional(z.object({ kind: z.string(), id: z.string(), name: z.string(), version: z.number() })),
  network: z.optional(z.string()),
  labels: z.record(z.string(), z.string()),
  leaveTimeMs: z.number(),
});
export type FormerVm = z.output<typeof formerVmSchema>;

export interface KeptLog {
  readonly vm: FormerVm;
  readonly bytes: number;
  /** The log was kept since this monotonic time, at least. The time of day may be wrong, so it decides no age. */
  readonly sinceMs: number;
}

export interface Eviction<Log extends KeptLog> {
  readonly log: Log;
  readonly reason: "expired" | "no_room";
  /** This much of its end stays. */
  readonly keptBytes: number;
}

/** Undefined: the VM's project is unknown, so nobody could be allowed to read its log. */
export function formerVmOf(request: VmRequest, leaveTimeMs: number): FormerVm | undefined {
  const { vmId: id, vmName: name, projectId, owner, spec } = request;
  if (projectId === undefined) return undefined;
  const network = spec.network.kind === "private" ? spec.network.network : undefined;
  return { id, name, projectId, owner, network, labels: spec.labels, leaveTimeMs };
}

/**
 * Returns the next step towards the limits. The largest project gives way, and in it the largest group or job. So a job
 * that runs every minute does not displace the log of a failed release.
 */
export function planEviction<Log extends KeptLog>(
  logs: readonly Log[],
  limits: KeptLogLimits,
  monotonicMs: number,
): Eviction<Log> | undefined {
  const expired = logs.find(
    ({ vm, sinceMs }) => monotonicMs - sinceMs > (vm.owner?.kind === "job" ? limits.jobAgeMs : limits.ageMs),
  );
  if (expired !== undefined) return { log: expired, reason: "expired", keptBytes: 0 };
  const isTooLarge = logs.reduce((sum, { bytes }) => sum + bytes, 0) > limits.bytes;
  if (!isTooLarge && logs.length <= limits.count) return undefined;
  const sizeOf = ({ bytes }: Log): number => (isTooLarge ? bytes : 1);
  const ofProject = itemsOfLargestHolder(logs, ({ vm }) => vm.projectId, sizeOf);
  const long = isTooLarge ? ofProject.filter(({ bytes }) => bytes > limits.tailBytes) : [];
  const ofOwner = itemsOfLargestHolder(long.length > 0 ? long : ofProject, ({ vm }) => vm.owner?.id ?? "", sizeOf);
  const oldest = largestOf(ofOwner, ({ vm }) => -vm.leaveTimeMs);
  return oldest && { log: oldest, reason: "no_room", keptBytes: long.length > 0 ? limits.tailBytes : 0 };
}

export function chooserOf({ kind, name, ownerId, select }: DeletedVmChoice): (vm: FormerVm) => boolean {
  if (ownerId !== undefined) return ({ owner }) => owner?.id === ownerId;
  const selector = readSelector(select);
  if (kind === "service") return ({ network, labels }) => network === name && selects(selector, labels);
  const isMeant = (own: string): boolean => kind === "" || kind === own;
  return (vm) =>
    (isMeant("vm") && (vm.name === name || vm.id === name)) || (vm.owner?.name === name && isMeant(vm.owner.kind));
}
