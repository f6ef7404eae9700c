/** Puts the programs of a VM into the jail, and gives each VM its own user. */
import { lchownSync, lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { egressGroupOf } from "#network/egress-users.ts";
import { writeGuestResolver } from "#network/egress/keep-forwarder.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { JAIL_TOOLS, type JailedProgram, jailProgram, type JailRules } from "#process/jail/jail.ts";
import { copyResolver } from "#process/jail/resolver-copy.ts";
import { companionOf, fixedUser, type JailUser, openUserIds } from "#process/jail/user-ids.ts";

export type GuestUser = JailUser;

export interface Confinement {
  /** User of the VM's QEMU, who also owns its disks. Undefined: the node's own user. */
  userOf(vmId: string): GuestUser | undefined;
  /** The group by which the egress guard recognizes the VM's QEMU. Without root, there is no guard, and this is 0. */
  egressGroupOf(vmId: string): number;
  /** @param program an absolute path. @throws BlixardError TOOL_MISSING */
  confine(vmId: string, program: string, rules: VmRules): JailedProgram;
}

export interface VmRules extends Omit<JailRules, "user" | "groups" | "resolverDir"> {
  /** It runs in a group whose connections the egress guard checks. */
  readonly isEgressGuarded?: boolean;
  /** It is the relay of a disk copy, which needs no file of the VM, and so has another user. */
  readonly isRelay?: boolean;
}

export interface ConfinementOptions {
  readonly tools: FindToolOptions;
  /** Undefined: the node is not root. */
  readonly directories: { readonly vmsDir: string; readonly usersDir: string; readonly runDir: string } | undefined;
}

// The control plane has priority, so that it answers while guests are busy.
const NICENESS = 5;

/** @throws BlixardError TOOL_MISSING */
export function createConfinement({ tools, directories }: ConfinementOptions): Confinement {
  if (directories === undefined) {
    return {
      userOf: () => undefined,
      egressGroupOf: () => 0,
      confine: (_, program, rules) => jailProgram(program, { niceness: NICENESS, ...rules, user: undefined }, tools),
    };
  }
  // A missing tool is reported when the node starts, not with the first VM.
  for (const name of JAIL_TOOLS) findTool(name, tools);
  const users = openUserIds("guests", directories.usersDir);
  const userOf = (vmId: string): GuestUser => users.userOf(join(directories.vmsDir, vmId));
  return {
    userOf,
    egressGroupOf: (vmId) => egressGroupOf(userOf(vmId)),
    confine(vmId, program, { isEgressGuarded = false, isRelay = false, ...rules }) {
      const own = userOf(vmId);
      if (rules.folder !== undefined) handOver(rules.folder, own);
      const gid = isEgressGuarded ? egressGroupOf(own) : own.gid;
      const user = isRelay ? companionOf(own, "relays") : { ...own, gid };
      const makeResolver = isEgressGuarded ? writeGuestResolver : copyResolver;
      const resolverDir = rules.network === "host" ? makeResolver(directories.runDir) : undefined;
      return jailProgram(program, { niceness: NICENESS, ...rules, user, resolverDir }, tools);
    },
  };
}

/** A QEMU that only finds out what this host offers. @throws BlixardError TOOL_MISSING */
export function confineProbe(
  host: { readonly qemuPath: string; readonly tools: FindToolOptions; readonly isRoot: boolean },
  devices: JailRules["devices"] = [],
): JailedProgram {
  const user = host.isRoot ? fixedUser("probes") : undefined;
  return jailProgram(host.qemuPath, { user, devices, usesIoUring: true, niceness: NICENESS }, host.tools);
}

/** Disks that were set aside, or that somebody has brought from another node, have the user that the VM had then. */
function handOver(folder: string, { uid, gid }: GuestUser): void {
  for (const name of readdirSync(folder)) {
    const found = lstatSync(join(folder, name), { throwIfNoEntry: false });
    if (found !== undefined && found.uid !== uid && found.uid !== 0) lchownSync(join(folder, name), uid, gid);
  }
}
