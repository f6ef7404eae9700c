/**
 * A control group (cgroup v2) for each guest. Source: the kernel's admin-guide/cgroup-v2.
 *
 *   BASE/blixard-node     the processes that were in BASE: a group with children may have none itself
 *   BASE/blixard-guests   all guests. It has a low weight, and leaves the node some memory
 *     └─ VM.INSTANCE      one guest
 *
 * BASE is the guardian's own group if it is alone in it, as in a systemd unit with `Delegate=`. Otherwise, it is the top
 * of the hierarchy, which only root may change, and which several guardians may share.
 *
 * The guardian makes the control groups of guests. It starts their processes and sees them end, also while no daemon
 * runs, and systemd delegates only a unit's own group. It moves QEMU there just after its start, while QEMU still waits
 * for its configuration, so the kernel's delay for this does not add to a start. Blixard does not use cgroup v1, which
 * current distributions no longer boot with.
 */
import { existsSync } from "node:fs";
import { mkdir, readFile, rmdir, writeFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { type Controller, controllers, type GroupLimits, type GroupSupport, type MemoryKill } from "./protocol.ts";

export interface ControlGroups {
  readonly support: GroupSupport;
  /** Undefined: this host has no groups for guests. @throws BlixardError RESOURCES_EXHAUSTED */
  create(guest: GuestName, limits: GroupLimits): Promise<ControlGroup | undefined>;
  /** The guest must have ended. */
  readonly remove: (guest: GuestName) => Promise<void>;
}

export interface ControlGroup {
  /** Does nothing if the process has ended. */
  add(pid: number): Promise<void>;
  /** The limit of all guests together stays. */
  setLimits(limits: GroupLimits): Promise<void>;
  /** Returns where memory was short if the kernel has killed one of the group's processes for it. */
  readMemoryKill(): Promise<MemoryKill | undefined>;
}

interface GuestName {
  readonly vmId: string;
  readonly instanceId: string;
}

export interface GroupHost {
  /** The hierarchy of control groups is mounted here. */
  readonly root: string;
  /** Content of /proc/self/cgroup. */
  readonly membership: string;
  readonly pid: number;
}

export const CGROUP_ROOT = "/sys/fs/cgroup";
/** Everything else has 100 or more, so it gets at least five times the processor time of all guests, if it needs it. */
const WEIGHT_OF_ALL_GUESTS = 20;
const CPU_PERIOD_US = 100_000;

/** `support` says what is missing, and why. */
export async function openControlGroups(host: GroupHost): Promise<ControlGroups> {
  if (!existsSync(join(host.root, "cgroup.controllers"))) return withoutGroups("the host does not use cgroup v2");
  try {
    const base = await findBase(host);
    const offered = await readControllers(base);
    const missing = controllers.filter((name) => !offered.includes(name));
    const reason = missing.length === 0 ? "" : `control group ${base} has no ${missing.join(" or ")} controller`;
    if (offered.length === 0) return withoutGroups(reason);
    const guests = await prepare(base, offered);
    const memoryBytes = Math.min(totalmem(), Number(await read(base, "memory.max").catch(() => "")) || Infinity);
    return groupsIn(guests, { controllers: offered, reason }, memoryBytes);
  } catch (error) {
    return withoutGroups(`the guardian may not create control groups (${systemCodeOf(error) ?? "unknown error"})`);
  }
}

/** The controllers that guests need, as far as this group has them. */
export async function readControllers(group: string): Promise<readonly Controller[]> {
  const offered = (await read(group, "cgroup.controllers")).split(" ");
  return controllers.filter((name) => offered.includes(name));
}

function withoutGroups(reason: string): ControlGroups {
  return { support: { controllers: [], reason }, create: async () => undefined, remove: async () => undefined };
}

async function findBase({ root, membership, pid }: GroupHost): Promise<string> {
  const own = join(root, /^0::(.*)$/m.exec(membership)?.[1] ?? "/");
  const members = await read(own, "cgroup.procs").catch(() => "");
  return members === String(pid) ? own : root;
}

/** Returns the group of all guests. */
async function prepare(base: string, offered: readonly Controller[]): Promise<string> {
  const guests = join(base, "blixard-guests");
  await mkdir(guests, { recursive: true });
  // Only the real top of the hierarchy has no type, and may keep its processes. A container's top is not the real one.
  const members = existsSync(join(base, "cgroup.type")) ? await read(base, "cgroup.procs") : "";
  for (const pid of members.match(/[1-9]\d*/g) ?? []) {
    await mkdir(join(base, "blixard-node"), { recursive: true });
    await addProcess(join(base, "blixard-node"), Number(pid));
  }
  for (const group of [base, guests]) {
    await writeFile(join(group, "cgroup.subtree_control"), offered.map((name) => `+${name}`).join(" "));
  }
  if (offered.includes("cpu")) await writeFile(join(guests, "cpu.weight"), String(WEIGHT_OF_ALL_GUESTS));
  return guests;
}

function groupsIn(guests: string, support: GroupSupport, hostMemoryBytes: number): ControlGroups {
  const pathOf = ({ vmId, instanceId }: GuestName): string => join(guests, `${vmId}.${instanceId}`);
  const remove = (guest: GuestName): Promise<void> => rmdir(pathOf(guest)).catch(() => undefined);

  async function limitGuest(group: string, limits: GroupLimits): Promise<void> {
    if (support.controllers.includes("memory")) await writeFile(join(group, "memory.max"), String(limits.memoryBytes));
    if (!support.controllers.includes("cpu")) return;
    const quotaUs = limits.cpuLimit === undefined ? "max" : Math.round(limits.cpuLimit * CPU_PERIOD_US);
    await writeFile(join(group, "cpu.weight"), String(limits.cpuWeight));
    await writeFile(join(group, "cpu.max"), `${quotaUs} ${CPU_PERIOD_US}`);
  }

  /**
   * Only a new guest sets this limit. A running one has the reserve of its start, and a lower limit would kill guests at
   * once.
   */
  async function limitAllGuests(limits: GroupLimits): Promise<void> {
    if (!support.controllers.includes("memory")) return;
    const allBytes = hostMemoryBytes - limits.reservedMemoryBytes;
    await writeFile(join(guests, "memory.max"), allBytes > 0 ? String(allBytes) : "max");
  }

  return {
    support,
    remove,
    async create(guest, limits) {
      const group = pathOf(guest);
      try {
        await mkdir(group, { recursive: true });
        await limitGuest(group, limits);
        await limitAllGuests(limits);
      } catch (cause) {
        await remove(guest);
        throw new BlixardError("RESOURCES_EXHAUSTED", `cannot create control group ${group}`, { cause });
      }
      return {
        add: (pid) => addProcess(group, pid),
        setLimits: (next) => limitGuest(group, next),
        readMemoryKill: async () => parseMemoryKill(await read(group, "memory.events").catch(() => "")),
      };
    },
  };
}

/** `oom` counts how often this group reached its own limit, and `oom_kill` the kills for any reason. */
function parseMemoryKill(events: string): MemoryKill | undefined {
  if (!/^oom_kill [1-9]/m.test(events)) return undefined;
  return /^oom [1-9]/m.test(events) ? "own_limit" : "host";
}

async function addProcess(group: string, pid: number): Promise<void> {
  await writeFile(join(group, "cgroup.procs"), String(pid)).catch((error: unknown) => {
    if (systemCodeOf(error) !== "ESRCH") throw error;
  });
}

async function read(group: string, file: string): Promise<string> {
  return (await readFile(join(group, file), "utf8")).trim();
}
