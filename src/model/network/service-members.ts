/** Decides which VMs get the new connections of a service. Servers and nodes use the same rule. Pure. */
import { hasSameContent } from "#base/same-content.ts";
import { DRAINING, type Vm } from "../vm/vm.ts";
import { currentMigration, GUEST_ARRIVED, GUEST_SENT } from "../vm/vm-migration.ts";
import type { VmPlacement } from "../vm/vm-placement.ts";
import type { NetworkMember, NetworkService } from "./network.ts";
import { selects } from "./plan-connection.ts";
import { PUBLISHER_LABEL } from "./publication.ts";
import { owesBoot } from "../program-restart.ts";

export const NOT_CHECKED_YET = "its check has not run yet";
export const CONNECTION_REFUSED = "connection refused";
/** The service of a group selects its members by this label, whose value is the group's ID. No user can set it. */
export const GROUP_LABEL = ":group";
const NOT_READY = "it is ";

export interface MemberHealth {
  readonly isReady: boolean;
  /** Nobody has asked it to stop. Its guest may still boot. */
  readonly staysUp: boolean;
  readonly passingServiceIds: readonly string[];
  readonly failingServiceIds: readonly string[];
  /** Of these, the ones whose checks only time out. */
  readonly busyServiceIds: readonly string[];
  /** It passed its checks on its previous node, or it will fail them here in a moment. */
  readonly hasMoved: boolean;
  /** Its guest has ended, and no new one has started yet. */
  readonly hasEnded: boolean;
  /** One of its programs restarts, so requests wait for it unless another VM serves. */
  readonly isHeld: boolean;
}

/** What the node of a VM tells other nodes directly. */
export type ReportedHealth = Pick<
  MemberHealth,
  "isReady" | "hasEnded" | "passingServiceIds" | "failingServiceIds" | "busyServiceIds"
> & {
  readonly vmId: string;
};

/** The node of a VM knows these parts, too. */
interface JudgedVm extends Pick<Vm, "status"> {
  readonly intent: Pick<Vm["intent"], "desiredState" | "restartGeneration" | "programControl">;
  readonly placement: Pick<VmPlacement, "nodeId" | "epoch" | "isLeaving" | "migration"> | undefined;
}

/** A VM is not ready from the moment at which someone asks it to stop, or its host shuts down. So it leaves its services before it stops. */
export function healthOf({ intent, placement, status }: JudgedVm): MemberHealth {
  const { checks = [] } = status;
  const isEnding = placement?.isLeaving === true || status.state === "stopping" || status.reason === DRAINING;
  const staysUp = !isEnding && intent.desiredState === "running" && !owesBoot(intent, status);
  const isHeld = staysUp && status.state === "running" && status.programRestart?.holdsRequests === true;
  // Between two nodes, the guest is halted for a moment. Connections wait for it, and need not be refused.
  const isMoving = status.state === "migrating" || status.reason === GUEST_SENT;
  const isDown = (status.state === "stopped" || status.state === "failed") && status.epoch === placement?.epoch;
  return {
    isReady: staysUp && !isHeld && placement?.nodeId !== undefined && (status.state === "running" || isMoving),
    staysUp,
    isHeld,
    passingServiceIds: checks.filter(({ isPassing }) => isPassing).map(({ serviceId }) => serviceId),
    failingServiceIds: checks.filter(({ isPassing }) => !isPassing).map(({ serviceId }) => serviceId),
    busyServiceIds: checks.filter(({ timedOut }) => timedOut).map(({ serviceId }) => serviceId),
    hasMoved: isMoving || status.reason === GUEST_ARRIVED,
    // The connections of a guest that was sent or suspended go on.
    hasEnded: isDown && !isMoving && !status.hasSavedMemory && currentMigration(placement) === undefined,
  };
}

/** @param served the services whose connections it has got until now. Only nodes know them */
export function serves(
  { id, selector, check }: Pick<NetworkService, "id" | "selector" | "check">,
  member: MemberHealth & { readonly labels: Readonly<Record<string, string>> },
  served: readonly Pick<NetworkService, "id" | "check">[] = [],
): boolean {
  // The VM's own ports answer while it boots. They may be the only way into a guest that never becomes ready.
  if (member.labels[PUBLISHER_LABEL] === id) return member.staysUp && !member.isHeld;
  if (member.labels[GROUP_LABEL] === id) return servesGroup(member);
  if (!member.isReady || !selects(selector, member.labels)) return false;
  if (check === undefined || member.passingServiceIds.includes(id)) return true;
  if (member.failingServiceIds.includes(id)) return false;
  // Otherwise, a service that gets a check or another name would have no VM until the first results.
  return member.hasMoved || served.some((earlier) => earlier.id === id || hasSameContent(earlier.check, check));
}

/** The service's requests wait for such a VM while no other one serves. */
export function isAwaited(
  { id, selector }: Pick<NetworkService, "id" | "selector">,
  { isHeld, labels }: Pick<MemberHealth, "isHeld"> & { readonly labels: Readonly<Record<string, string>> },
): boolean {
  return isHeld && (labels[PUBLISHER_LABEL] === id || labels[GROUP_LABEL] === id || selects(selector, labels));
}

/** Returns whether a member gets the connections to the name of its group. */
export function servesGroup({ isReady, failingServiceIds, busyServiceIds }: MemberHealth): boolean {
  return isReady && failingServiceIds.length === busyServiceIds.length;
}

/** Such a VM gets connections while no VM serves. A late answer is better than none, and overload must not become an outage. */
export function isLastResort(
  { id, selector }: Pick<NetworkService, "id" | "selector">,
  member: Pick<MemberHealth, "isReady" | "busyServiceIds"> & { readonly labels: Readonly<Record<string, string>> },
): boolean {
  return member.isReady && member.busyServiceIds.includes(id) && selects(selector, member.labels);
}

/** Returns those of the VMs that get the service's new connections. */
export function receiversOf(
  service: Pick<NetworkService, "id" | "selector" | "check">,
  vms: readonly Vm[],
): readonly Vm[] {
  const memberOf = (vm: Vm) => ({ ...healthOf(vm), labels: vm.intent.spec.labels });
  const serving = vms.filter((vm) => serves(service, memberOf(vm)));
  return serving.length > 0 ? serving : vms.filter((vm) => isLastResort(service, memberOf(vm)));
}

/**
 * Returns how long a VM may finish its requests. It may have some even of a service whose check it fails by now.
 * @param servedIds the services that it has served. A label or a selector may have changed a moment ago
 */
export function drainTimeoutOf(
  services: Iterable<NetworkService>,
  { labels }: NetworkMember,
  servedIds: readonly string[],
): number {
  const own = [...services].filter(({ id, selector }) => servedIds.includes(id) || selects(selector, labels));
  const declared = own.filter(({ isGroup }) => isGroup !== true);
  return Math.max(0, ...(declared.length > 0 ? declared : own).map(({ drainTimeoutMs }) => drainTimeoutMs));
}

/** Returns whether the VM runs, and only its check keeps it out. @param problem as a service's status has it */
export function isProblemOfCheck(problem: string): boolean {
  return problem !== "" && !problem.startsWith(NOT_READY);
}

/** Returns why a VM that the service selects gets no new connections, or an empty text if it gets them. */
export function whyNotServing(service: Pick<NetworkService, "id" | "selector" | "check">, vm: Vm): string {
  const health = healthOf(vm);
  if (serves(service, { ...health, labels: vm.intent.spec.labels })) return "";
  const { state, checks } = vm.status;
  if (health.isHeld) return `${NOT_READY}restarting a program`;
  if (!health.isReady) return NOT_READY + (state === "running" || state === "migrating" ? "about to stop" : state);
  const result = checks?.find(({ serviceId }) => serviceId === service.id);
  if (result === undefined) return NOT_CHECKED_YET;
  const isRefused = result.message === CONNECTION_REFUSED && service.check !== undefined;
  const cause = isRefused ? ` (no program listens at port ${service.check.port}, or only at 127.0.0.1)` : "";
  return `its check fails: ${result.message}${cause}`;
}
