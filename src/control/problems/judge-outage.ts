/**
 * Says for each state of a VM that should run why it does not serve, or why that is no problem. Pure.
 *
 * The table has every state, and each entry must return an outage or one of the excuses. So a new state does not compile
 * until somebody has decided when it becomes a problem.
 */
import { isWithinLast } from "#base/clock.ts";
import { DISKS_DAMAGED } from "#disks/rules/vm-disk-sets.ts";
import { failsCheck, isHaltedByDisk } from "#model/network/serving.ts";
import { bootTimeoutOf, stopTimeoutOf } from "#model/vm/guest-timeouts.ts";
import { isCleanExit } from "#model/vm/vm-exit.ts";
import { GUEST_ARRIVING } from "#model/vm/vm-migration.ts";
import { FROZEN_WARNING, UNHEALTHY, type Vm, type VmState } from "#model/vm/vm.ts";
import { isUnplaced } from "./absence.ts";
import { type Finding, grace } from "./finding.ts";

export interface Outage extends Pick<Finding, "response" | "advice" | "graceMs"> {
  /** It continues "VM db". */
  readonly title: string;
  /** Default: the message of its status. */
  readonly reason?: string;
  /** The guest exists, and stands still. A group or a job would not notice that. */
  readonly isStandstill?: true;
}

export type Excuse =
  | "serves"
  /** Its guest has shut down by itself, and its restart policy leaves it down. */
  | "has_finished"
  /** It boots or shuts down, and the time limit of its node for that has not passed. */
  | "within_limit";

export interface OutageFacts {
  readonly nowMs: number;
  /** The VM is down already. An attempt to start it does not end that problem; only its success does. */
  readonly wasDown: boolean;
}

export const RESTARTS = "The cluster starts it again after each exit, with a pause that grows to 5 minutes.";

/** A large image can take a while to arrive, and a node launches only a few VMs at once. */
const PREPARATION_MS = 2 * grace.inProgressMs;

const judges: Readonly<Record<VmState, (vm: Vm, facts: OutageFacts) => Outage | Excuse>> = {
  pending: (vm) => (isUnplaced(vm) ? unplaced(vm) : notYet(vm)),
  scheduled: notYet,
  preparing: (vm) => (vm.status.reason === DISKS_DAMAGED ? damaged(vm) : notYet(vm)),
  starting: judgeBoot,
  running: () => "serves",
  migrating: (vm) => (vm.status.reason === GUEST_ARRIVING ? paused(vm) : "serves"),
  paused: (vm) => (isHaltedByDisk(vm.status) ? halted(vm) : paused(vm)),
  stopping: judgeShutdown,
  stopped: judgeStopped,
  failed: (vm) => staysDown(vm, "has failed"),
  lost: (vm) => ({ title: "is lost", advice: `${explain(vm)} shows what it waits for.`, graceMs: grace.outageMs }),
};

export function judgeOutage(vm: Vm, facts: OutageFacts): Outage | Excuse {
  const { state, warnings, nextRestartTimeMs } = vm.status;
  if (state !== "lost" && warnings?.includes(FROZEN_WARNING) === true) return frozen(vm);
  if (nextRestartTimeMs === undefined) return judges[state](vm, facts);
  const advice = `${explain(vm)} and ${logs(vm)} show why.`;
  return { title: "waits for a restart", response: RESTARTS, advice, graceMs: grace.outageMs };
}

function judgeBoot(vm: Vm, { nowMs, wasDown }: OutageFacts): Outage | Excuse {
  const { intent, status } = vm;
  if (failsCheck(status)) {
    const graceMs = status.reason === UNHEALTHY ? grace.outageMs : grace.inProgressMs;
    return { title: "does not become ready", advice: `${logs(vm)} shows what it has printed.`, graceMs };
  }
  if (!wasDown && isWithinLast(bootTimeoutOf(intent, status.accelerator), status.stateTimeMs, nowMs))
    return "within_limit";
  return { ...notYet(vm), graceMs: grace.inProgressMs };
}

/** A hypervisor that waits for a drive cannot even be killed. */
function judgeShutdown(vm: Vm, { nowMs }: OutageFacts): Outage | Excuse {
  const { intent, status } = vm;
  if (isWithinLast(stopTimeoutOf(intent, status.accelerator), status.stateTimeMs, nowMs)) return "within_limit";
  const response = "It starts again when its node has ended the guest.";
  return { title: "does not stop", response, advice: `${explain(vm)} shows more.`, graceMs: grace.inProgressMs };
}

function judgeStopped(vm: Vm): Outage | Excuse {
  const { completion, lastExit, observedGeneration } = vm.status;
  const exit = completion ?? (lastExit?.requested === true ? undefined : lastExit);
  if (exit === undefined || observedGeneration < vm.intent.generation) return notYet(vm);
  return isCleanExit(exit) ? "has_finished" : staysDown(vm, "has ended with its host");
}

function notYet(vm: Vm): Outage {
  const advice = `${explain(vm)} shows what has happened to it.`;
  return { title: "does not run yet", response: "The cluster is starting it.", advice, graceMs: PREPARATION_MS };
}

function unplaced(vm: Vm): Outage {
  return {
    title: "waits for a node",
    response: "The cluster places it as soon as a node is suitable.",
    advice: `Ask for less, delete a VM, or add a node. ${explain(vm)} shows what each node lacks.`,
    graceMs: grace.outageMs,
  };
}

function staysDown(vm: Vm, title: string): Outage {
  const advice = `${logs(vm)} shows why. After a fix, run \`blixard vm start ${vm.intent.name}\`.`;
  return { title, response: "The cluster does not start it again.", advice, graceMs: grace.outageMs };
}

function damaged(vm: Vm): Outage {
  return {
    title: "cannot start from its disks",
    response: "It starts from its copy as soon as the node of that copy can take over.",
    advice: `Bring that node back, or restore the file. ${explain(vm)} shows more.`,
    graceMs: grace.outageMs,
  };
}

function halted(vm: Vm): Outage {
  return {
    title: "is halted",
    response: "Its guest continues when the disk of its node works again.",
    advice: `Check the disk of its node. ${explain(vm)} shows more.`,
    graceMs: grace.outageMs,
    isStandstill: true,
  };
}

function paused(vm: Vm): Outage {
  return {
    title: "is paused without a request",
    response: "Its node keeps trying to let the guest run.",
    advice: `${explain(vm)} shows why. \`blixard vm restart ${vm.intent.name} --force\` boots it again.`,
    graceMs: grace.usualMs,
    isStandstill: true,
  };
}

function frozen(vm: Vm): Outage {
  return {
    title: "is frozen",
    reason: FROZEN_WARNING,
    response: "Its guest continues when it has a lease again.",
    advice: `\`blixard node list\` shows which node does not answer. ${explain(vm)} shows more.`,
    graceMs: grace.usualMs,
    isStandstill: true,
  };
}

function explain({ intent }: Vm): string {
  return `\`blixard explain vm ${intent.name}\``;
}

function logs({ intent }: Vm): string {
  return `\`blixard vm logs ${intent.name}\``;
}
